//! The AArch64 machine code that the `clock` fault injects into a process's vDSO to skew the times
//! that it reads. The code is plain data, so it is built and tested on every architecture.
//!
//! It uses only caller-saved registers (AAPCS64), and no stack. The AArch64 vDSO has no `time`
//! function to replace.

use super::processor::Processor;

/// Lists each instruction as a machine word and as assembly. On AArch64, a test checks that the two
/// match.
macro_rules! listing {
    ($($word:literal $text:literal)*) => {
        const WORDS: &[u32] = &[$($word),*];

        #[cfg(all(test, target_arch = "aarch64"))]
        #[unsafe(naked)]
        extern "C" fn from_text() {
            std::arch::naked_asm!($($text),*)
        }
    };
}

listing! {
    // clock_gettime(w0: clock, x1: *timespec)
    0xd503_20ff "20: xpaclri" // the landing pad may have signed the return address
    0x5280_0029 "mov w9, #1" // nanoseconds in a unit of the answer
    0x2a00_03ea "21: mov w10, w0"
    0xd280_0e28 "mov x8, #113"
    0xd400_0001 "svc #0"
    0x3500_03c0 "cbnz w0, 29f"
    0x7100_2d5f "cmp w10, #11"
    0x5400_0388 "b.hi 29f"
    0x10ff_fd0b "adr x11, 20b - 64" // Bends::wall
    0x5281_242c "mov w12, #0x921" // clocks 0, 5, 8, 11: wall
    0x1aca_258c "lsr w12, w12, w10"
    0x3700_00ac "tbnz w12, #0, 22f"
    0x9100_816b "add x11, x11, #32" // Bends::monotonic
    0x5280_5a4c "mov w12, #0x2d2" // clocks 1, 4, 6, 7, 9: monotonic
    0x1aca_258c "lsr w12, w12, w10"
    0x3600_028c "tbz w12, #0, 29f"
    0xd299_400a "22: mov x10, #0xca00"
    0xf2a7_734a "movk x10, #0x3b9a, lsl #16" // 10⁹
    0xa940_0c22 "ldp x2, x3, [x1]"
    0x9b0a_0c42 "madd x2, x2, x10, x3" // the true reading in nanoseconds
    0xa940_1564 "ldp x4, x5, [x11]" // offset, since
    0xa941_1d66 "ldp x6, x7, [x11, #16]" // rate, period
    0xcb05_0045 "sub x5, x2, x5"
    0x9b06_7ca3 "mul x3, x5, x6"
    0x9b46_7ca6 "smulh x6, x5, x6"
    0x93c3_80c3 "extr x3, x6, x3, #32"
    0x8b03_0042 "add x2, x2, x3"
    0x9ac7_0ca5 "sdiv x5, x5, x7" // 0 where there is no period
    0x3700_0045 "tbnz w5, #0, 23f"
    0x8b04_0042 "add x2, x2, x4"
    0x8aa2_fc42 "23: bic x2, x2, x2, asr #63" // never negative
    0x9aca_0843 "udiv x3, x2, x10"
    0x9b0a_8862 "msub x2, x3, x10, x2"
    0x9ac9_0842 "udiv x2, x2, x9"
    0xa900_0823 "stp x3, x2, [x1]"
    0xd65f_03c0 "29: ret"
    // gettimeofday(x0: *timeval, x1: *timezone)
    0xd503_20ff "xpaclri"
    0xaa00_03e9 "mov x9, x0"
    0xd280_0000 "mov x0, #0"
    0xb400_0081 "cbz x1, 31f"
    0xd280_1528 "mov x8, #169"
    0xd400_0001 "svc #0"
    0x35ff_ff20 "cbnz w0, 29b"
    0xb4ff_ff09 "31: cbz x9, 29b"
    0xaa09_03e1 "mov x1, x9"
    0x5280_7d09 "mov w9, #1000"
    0x17ff_ffd4 "b 21b"
}

/// Offset of our `gettimeofday`.
const TIMEOFDAY: usize = 36 * 4;
/// `svc #0`.
pub(crate) const SVC: [u8; 4] = 0xd400_0001_u32.to_le_bytes();
/// The encodings of `bti c`, `bti jc`, `paciasp` and `pacibsp`. If branch targets are enforced, a
/// call must land on one of these.
const LANDING_PADS: [u32; 4] = [0xd503_245f, 0xd503_24df, 0xd503_233f, 0xd503_237f];

pub(crate) fn processor() -> Processor {
    Processor {
        instructions: WORDS.iter().flat_map(|w| w.to_le_bytes()).collect(),
        functions: vec![
            ("__kernel_clock_gettime", 0),
            ("__kernel_gettimeofday", TIMEOFDAY),
        ],
        syscall: &SVC,
        breakpoint: None,
        alignment: 4,
        kept,
        jump,
    }
}

fn kept(function: &[u8]) -> usize {
    let first = |pad: &u32| function.starts_with(&pad.to_le_bytes());
    if LANDING_PADS.iter().any(first) { 4 } else { 0 }
}

/// Encodes a `b` instruction, whose operand is a signed 26-bit distance in words.
fn jump(distance: i64) -> Option<Vec<u8>> {
    let reaches = distance % 4 == 0 && (-(1 << 27)..1 << 27).contains(&distance);
    let word = 0x1400_0000 | ((distance / 4) as u32 & 0x03ff_ffff);
    reaches.then(|| word.to_le_bytes().to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOP: u32 = 0xd503_201f;
    const XPACLRI: u32 = 0xd503_20ff;

    fn bytes(words: &[u32]) -> Vec<u8> {
        words.iter().flat_map(|w| w.to_le_bytes()).collect()
    }

    #[test]
    fn a_jump_reaches_128_mib_either_way() {
        assert_eq!(jump(-84), Some(bytes(&[0x17ff_ffeb])));
        assert_eq!(jump((1 << 27) - 4), Some(bytes(&[0x15ff_ffff])));
        assert_eq!(jump(-(1 << 27)), Some(bytes(&[0x1600_0000])));
        for bad in [2, 1 << 27, -(1 << 27) - 4] {
            assert_eq!(jump(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_landing_pad_stays_in_front_of_the_jump() {
        let detour = |words: &[u32]| processor().detour(&bytes(words), 0, 64);
        assert_eq!(detour(&[NOP, NOP]), Some((0, bytes(&[0x1400_0010]))));
        for pad in LANDING_PADS {
            assert_eq!(detour(&[pad, NOP]), Some((4, bytes(&[0x1400_000f]))));
            assert_eq!(detour(&[pad]), None);
        }
        for (name, at) in processor().functions {
            assert_eq!(WORDS[at / 4], XPACLRI, "{name} undoes what a pad signed");
        }
    }

    #[test]
    fn halves_of_two_instructions_are_no_system_call() {
        let image = [&[0, 0][..], &SVC, &[0, 0], &SVC].concat();
        assert_eq!(processor().syscall_in(&image), Some(8));
    }

    #[cfg(target_arch = "aarch64")]
    #[test]
    fn the_words_are_what_the_text_says() {
        // SAFETY: code of this binary, an instruction for each word.
        let assembled = unsafe { std::slice::from_raw_parts(from_text as *const u32, WORDS.len()) };
        assert_eq!(assembled, WORDS);
    }
}
