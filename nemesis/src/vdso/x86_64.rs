//! The x86-64 machine code that the `clock` fault injects into a process's vDSO to skew the times
//! that it reads. The code is assembled into this binary's read-only data.
//!
//! It is position-independent, and uses only caller-saved registers (System V ABI) and less than 64
//! bytes of stack.

use std::arch::global_asm;

use super::processor::Processor;

global_asm!(
    ".pushsection .rodata.fencepost_clock, \"a\"",
    // The symbols are global so that any codegen unit can see them, and hidden from other
    // libraries.
    ".globl fencepost_clock_gettime, fencepost_clock_timeofday",
    ".globl fencepost_clock_time, fencepost_clock_end",
    ".hidden fencepost_clock_gettime, fencepost_clock_timeofday",
    ".hidden fencepost_clock_time, fencepost_clock_end",
    // clock_gettime(edi: clock, rsi: *timespec)
    ".balign 16",
    "fencepost_clock_gettime:",
    "30: mov eax, 228",
    "syscall",
    "test eax, eax",
    "jnz 39f",
    "cmp edi, 11",
    "ja 39f",
    "mov ecx, 0x921", // clocks 0, 5, 8, 11: wall
    "bt ecx, edi",
    "jc 31f",
    "mov ecx, 0x2d2", // clocks 1, 4, 6, 7, 9: monotonic
    "bt ecx, edi",
    "jnc 39f",
    "lea r10, [rip + 30b - 32]", // Bends::monotonic
    "jmp 32f",
    "31: lea r10, [rip + 30b - 64]", // Bends::wall
    // The true reading in nanoseconds: rax, kept in r8.
    "32: imul rax, qword ptr [rsi], 1000000000",
    "add rax, qword ptr [rsi + 8]",
    "mov r8, rax",
    "mov r9, rax",
    "sub r9, qword ptr [r10 + 8]", // time gone since `since`
    "mov rcx, qword ptr [r10 + 16]",
    "test rcx, rcx",
    "jz 33f",
    "mov rax, r9",
    "imul rcx",
    "shrd rax, rdx, 32",
    "add r8, rax",
    "33: mov rcx, qword ptr [r10 + 24]",
    "test rcx, rcx",
    "jz 34f",
    "mov rax, r9",
    "cqo",
    "idiv rcx",
    "test al, 1",
    "jnz 35f",
    "34: add r8, qword ptr [r10]",
    "35: xor eax, eax",
    "test r8, r8",
    "cmovns rax, r8",
    "cqo",
    "mov ecx, 1000000000",
    "idiv rcx",
    "mov qword ptr [rsi], rax",
    "mov qword ptr [rsi + 8], rdx",
    "xor eax, eax",
    "39: ret",
    // gettimeofday(rdi: *timeval, rsi: *timezone)
    ".balign 16",
    "fencepost_clock_timeofday:",
    "test rsi, rsi",
    "jz 41f",
    "push rdi",
    "xor edi, edi",
    "mov eax, 96",
    "syscall",
    "pop rdi",
    "41: test rdi, rdi",
    "jz 42f",
    "push rdi",
    "sub rsp, 16",
    "xor edi, edi",
    "mov rsi, rsp",
    "call 30b",
    "mov rax, qword ptr [rsp + 8]",
    "xor edx, edx",
    "mov ecx, 1000",
    "div rcx",
    "mov rcx, qword ptr [rsp]",
    "add rsp, 16",
    "pop rdi",
    "mov qword ptr [rdi], rcx",
    "mov qword ptr [rdi + 8], rax",
    "42: xor eax, eax",
    "ret",
    // time(rdi: *time_t)
    ".balign 16",
    "fencepost_clock_time:",
    "push rdi",
    "sub rsp, 16",
    "xor edi, edi",
    "mov rsi, rsp",
    "call 30b",
    "mov rax, qword ptr [rsp]",
    "add rsp, 16",
    "pop rdi",
    "test rdi, rdi",
    "jz 51f",
    "mov qword ptr [rdi], rax",
    "51: ret",
    "fencepost_clock_end:",
    ".popsection",
);

unsafe extern "C" {
    static fencepost_clock_gettime: u8;
    static fencepost_clock_timeofday: u8;
    static fencepost_clock_time: u8;
    static fencepost_clock_end: u8;
}

pub(crate) fn processor() -> Processor {
    let start = &raw const fencepost_clock_gettime;
    let offset = |label: *const u8| label as usize - start as usize;
    // SAFETY: the labels bound one read-only object of this binary.
    let code = unsafe { std::slice::from_raw_parts(start, offset(&raw const fencepost_clock_end)) };
    Processor {
        instructions: code.to_vec(),
        functions: vec![
            ("__vdso_clock_gettime", 0),
            (
                "__vdso_gettimeofday",
                offset(&raw const fencepost_clock_timeofday),
            ),
            ("__vdso_time", offset(&raw const fencepost_clock_time)),
        ],
        syscall: &[0x0f, 0x05],
        breakpoint: Some(0xcc),
        alignment: 1,
        kept: |_| 0,
        jump,
    }
}

/// `jmp rel32`, which counts from the end of its five bytes.
fn jump(distance: i64) -> Option<Vec<u8>> {
    let rest = i32::try_from(distance - 5).ok()?;
    Some([&[0xe9][..], &rest.to_le_bytes()].concat())
}
