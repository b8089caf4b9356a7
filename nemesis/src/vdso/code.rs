//! Selects the machine code that the `clock` fault injects into a process: x86-64 or AArch64, to
//! match this machine. Any other architecture is an error.

use super::processor::Processor;
use crate::receipt::Reason;

/// Returns the code for this machine's architecture.
///
/// # Errors
/// If the architecture is not supported.
pub(crate) fn native() -> Result<Processor, Reason> {
    match std::env::consts::ARCH {
        #[cfg(target_arch = "x86_64")]
        "x86_64" => Ok(super::x86_64::processor()),
        "aarch64" => Ok(super::aarch64::processor()),
        arch => Err(Reason(format!(
            "clock faults support only x86-64 and aarch64, not {arch}"
        ))),
    }
}

#[cfg(all(test, any(target_arch = "x86_64", target_arch = "aarch64")))]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::vdso::bend::{Bend, Bends};
    use crate::vdso::image::Image;
    use crate::vdso::processor::HEAD;

    fn assembled(bends: &Bends) -> Vec<u8> {
        native().unwrap().assembled(bends)
    }

    #[test]
    fn our_own_vdso_has_all_that_the_code_needs() {
        let image = Image::of(std::process::id().cast_signed()).unwrap();
        let ours = native().unwrap();
        for (name, _) in &ours.functions {
            assert!(image.symbol(name).is_some(), "{name}");
        }
        assert!(ours.syscall_in(&image.bytes).is_some());
        let len = assembled(&Bends::default()).len();
        let room = image.room(len).unwrap();
        assert!(image.bytes[room..room + len].iter().all(|b| *b == 0));
    }

    /// Runs the assembled code in this very process, from a page of its own.
    #[test]
    fn the_code_does_what_bend_says() {
        let now = crate::vdso::bend::wall_now();
        let cases = [
            Bend::default(),
            Bend {
                offset: 3_600_000_000_000,
                ..Bend::default()
            },
            Bend {
                offset: -3_600_000_000_001,
                ..Bend::default()
            },
            Bend {
                since: now - 9_000_000_000,
                rate: 1 << 31,
                ..Bend::default()
            },
            Bend {
                since: now - 9_000_000_000,
                rate: -(1 << 31),
                ..Bend::default()
            },
            Bend {
                offset: 5_000_000_000,
                since: now - 1,
                period: i64::MAX,
                ..Bend::default()
            },
            Bend {
                offset: 5_000_000_000,
                since: now - 100_000_000_000,
                period: 100_000_000_000,
                ..Bend::default()
            },
            Bend {
                offset: i64::MIN / 2,
                ..Bend::default()
            },
        ];
        for wall in cases {
            let code = Page::new(&assembled(&Bends {
                wall,
                monotonic: Bend::default(),
            }));
            let before = crate::vdso::bend::wall_now();
            let read = code.gettime(0);
            let (sec, usec) = code.timeofday();
            let time = code.time();
            let after = crate::vdso::bend::wall_now();
            let range = wall.apply(before)..=wall.apply(after);
            assert!(range.contains(&read), "{wall:?} {range:?} {read}");
            let slack = wall.apply(before) / 1000..=wall.apply(after) / 1000;
            assert!(slack.contains(&(sec * 1_000_000 + usec)), "{wall:?}");
            let seconds = range.start() / 1_000_000_000..=range.end() / 1_000_000_000;
            assert!(time.is_none_or(|t| seconds.contains(&t)));
            let mono = crate::vdso::bend::monotonic_now();
            assert!(
                (code.gettime(1) - mono).abs() < 1_000_000_000,
                "monotonic is not bent"
            );
        }
    }

    #[test]
    fn each_clock_is_bent_alone() {
        let monotonic = Bend {
            offset: 7_000_000_000,
            ..Bend::default()
        };
        let code = Page::new(&assembled(&Bends {
            wall: Bend::default(),
            monotonic,
        }));
        let off = code.gettime(1) - crate::vdso::bend::monotonic_now();
        assert!((6_900_000_000..=7_100_000_000).contains(&off));
        assert!((code.gettime(0) - crate::vdso::bend::wall_now()).abs() < 100_000_000);
        assert!(code.gettime(2) < 3_600_000_000_000, "cpu time is not bent");
        assert_eq!(code.gettime_raw(99).0, -22, "EINVAL passes through");
    }

    struct Page(*mut u8);

    impl Page {
        fn new(code: &[u8]) -> Page {
            assert!(code.len() <= 1024);
            // SAFETY: a fresh private page, filled before it is made executable.
            unsafe {
                let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
                let rw = libc::PROT_READ | libc::PROT_WRITE;
                let page = libc::mmap(std::ptr::null_mut(), 4096, rw, flags, -1, 0).cast::<u8>();
                assert_ne!(page as isize, -1);
                std::ptr::copy_nonoverlapping(code.as_ptr(), page, code.len());
                assert_eq!(
                    libc::mprotect(page.cast(), 4096, libc::PROT_READ | libc::PROT_EXEC),
                    0
                );
                Page(page)
            }
        }

        fn at(&self, suffix: &str) -> Option<*const u8> {
            let functions = native().unwrap().functions;
            let (_, entry) = functions.iter().find(|f| f.0.ends_with(suffix))?;
            Some(self.0.wrapping_add(HEAD + entry).cast_const())
        }

        fn gettime_raw(&self, clock: i32) -> (i32, [i64; 2]) {
            let mut ts = [0i64; 2];
            // SAFETY: the code follows the C ABI and writes 16 bytes to `ts`.
            let rc = unsafe {
                let f: extern "C" fn(i32, *mut i64) -> i32 =
                    std::mem::transmute(self.at("_clock_gettime").unwrap());
                f(clock, ts.as_mut_ptr())
            };
            (rc, ts)
        }

        fn gettime(&self, clock: i32) -> i64 {
            let (rc, ts) = self.gettime_raw(clock);
            assert_eq!(rc, 0);
            ts[0] * 1_000_000_000 + ts[1]
        }

        fn timeofday(&self) -> (i64, i64) {
            let (mut tv, mut tz) = ([0i64; 2], [0i32; 2]);
            // SAFETY: as above; 16 bytes to `tv`, 8 to `tz`.
            unsafe {
                let f: extern "C" fn(*mut i64, *mut i32) -> i32 =
                    std::mem::transmute(self.at("_gettimeofday").unwrap());
                assert_eq!(f(tv.as_mut_ptr(), tz.as_mut_ptr()), 0);
                assert_eq!(f(std::ptr::null_mut(), tz.as_mut_ptr()), 0);
            }
            (tv[0], tv[1])
        }

        fn time(&self) -> Option<i64> {
            let mut also = 0i64;
            // SAFETY: as above; 8 bytes to `also`.
            let t = unsafe {
                let f: extern "C" fn(*mut i64) -> i64 = std::mem::transmute(self.at("_time")?);
                f(&raw mut also)
            };
            assert_eq!(t, also);
            Some(t)
        }
    }

    impl Drop for Page {
        fn drop(&mut self) {
            // SAFETY: ours, and no longer run.
            unsafe { libc::munmap(self.0.cast(), 4096) };
        }
    }
}
