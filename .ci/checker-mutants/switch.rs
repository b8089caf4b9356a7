//! The run-time switch for mutation testing of the checker. `build.py` adds this file to a copy of
//! the code that contains all mutants (small deliberate bugs), so that one build serves them all.
//!
//! Only the mutant whose number is in the environment variable `MUTANT` is active. If a test
//! reaches the code of an inactive mutant, that mutant's number is appended to the file that the
//! variable `REACHED` names. These lists show which tests are worth running for each mutant.

use std::io::Write;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

static KNOWN_OFF: [AtomicBool; 1 << 16] = [const { AtomicBool::new(false) }; 1 << 16];
static CHOSEN: LazyLock<Option<u16>> = LazyLock::new(|| std::env::var("MUTANT").ok()?.parse().ok());
static REACHED: LazyLock<Option<std::fs::File>> = LazyLock::new(|| {
    let path = std::env::var_os("REACHED")?;
    Some(std::fs::File::options().append(true).open(path).unwrap())
});

#[inline]
pub fn off(number: u16) -> bool {
    KNOWN_OFF[number as usize].load(Relaxed) || look(number)
}

#[cold]
#[inline(never)]
extern "C" fn look(number: u16) -> bool {
    if *CHOSEN == Some(number) {
        return false;
    }
    if let Some(mut file) = REACHED.as_ref() {
        file.write_all(format!("{number}\n").as_bytes()).unwrap();
    }
    KNOWN_OFF[number as usize].store(true, Relaxed);
    true
}
