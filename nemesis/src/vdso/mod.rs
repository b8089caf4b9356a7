//! Bending the clocks that one process reads, by rewriting its vDSO (x86-64, AArch64).
//!
//! The kernel maps the vDSO, a small library with `clock_gettime`, `gettimeofday` and (x86-64)
//! `time`, into every process (vdso(7)). Its pages are private: a write through `/proc/PID/mem`
//! changes them for that process and for what it forks later, for nobody else. We put code of ours
//! into the unused end of the image and let these functions jump there; it makes the real system
//! call and bends the answer. What a program *reads* is bent; sleeps and timeouts in the kernel are
//! not.

mod aarch64;
pub mod bend;
mod code;
pub mod image;
pub mod patch;
mod processor;
pub(crate) mod readback;
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
mod registers;
#[cfg(target_arch = "x86_64")]
mod x86_64;
