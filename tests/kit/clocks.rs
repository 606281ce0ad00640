//! Turns the clock of one process. The kernel has one time of day for all, and a static program takes no
//! library in front; but each process reads the time by code that the kernel has put into its memory, and
//! there it can be given other code.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

/// What is called for the time, by its name in the kernel's code (vDSO).
const CALLED: &[u8] = b"__vdso_clock_gettime";

/// `SHT_DYNSYM` of ELF: the table of the names that can be called.
const NAMES: usize = 11;

/// A process whose clock is turned.
pub(crate) struct Turned {
    memory: File,
    /// Where the seconds stand by which it is ahead.
    seconds_at: u64,
}

/// The process whose folder in `/proc` this is sees a clock that is so far ahead.
pub(crate) fn turn(process: &Path, ahead: Duration) -> Result<Turned> {
    ensure!(cfg!(target_arch = "x86_64"), "clocks can be turned on x86_64 only");
    let maps = fs::read_to_string(process.join("maps"))?;
    let range = maps.lines().find_map(|line| line.strip_suffix("[vdso]")?.split_once(' '));
    let (start, end) = range.and_then(|(range, _)| range.split_once('-')).context("it has no vDSO")?;
    let [start, end] = [start, end].map(|address| u64::from_str_radix(address, 16));
    let (start, end) = (start?, end?);
    let memory = OpenOptions::new().read(true).write(true).open(process.join("mem"))?;
    let mut code = vec![0; usize::try_from(end - start)?];
    memory.read_exact_at(&mut code, start)?;
    let at = start + place_of(&code, CALLED).context("no such name in the vDSO")?;
    let other = ahead_by(i32::try_from(ahead.as_secs())?);
    memory.write_all_at(&other, at)?;
    Ok(Turned { memory, seconds_at: at + other.len() as u64 - 5 })
}

impl Turned {
    /// The other code stays: a thread may be in the middle of it.
    pub(crate) fn back(self) -> io::Result<()> {
        self.memory.write_all_at(&0_i32.to_le_bytes(), self.seconds_at)
    }
}

/// `clock_gettime(clock, time)` that asks the kernel, and adds seconds if the clock is that of the day.
fn ahead_by(seconds: i32) -> Vec<u8> {
    let code: [&[u8]; 7] = [
        &[0xb8, 228, 0, 0, 0],  // mov eax, the number of the call
        &[0x0f, 0x05],          // syscall
        &[0x85, 0xff],          // test edi, edi
        &[0x75, 0x07],          // jnz over the next
        &[0x48, 0x81, 0x06],    // add qword [rsi],
        &seconds.to_le_bytes(), //     seconds
        &[0xc3],                // ret
    ];
    code.concat()
}

/// Where in this ELF image the code of that name lies.
fn place_of(image: &[u8], name: &[u8]) -> Option<u64> {
    let number = |at: usize, bytes: usize| {
        let held = image.get(at..at + bytes)?;
        Some(held.iter().rev().fold(0, |sum, byte| (sum << 8) | usize::from(*byte)))
    };
    let (sections, count) = (number(40, 8)?, number(60, 2)?);
    let section = |index: usize| sections + 64 * index;
    let names = (0..count).map(section).find(|at| number(at + 4, 4) == Some(NAMES))?;
    let (table, size) = (number(names + 24, 8)?, number(names + 32, 8)?);
    let texts = number(section(number(names + 40, 4)?) + 24, 8)?;
    let mut entries = (table..table + size).step_by(24);
    let entry = entries.find(|entry| {
        let text = number(*entry, 4).and_then(|text| image.get(texts + text..));
        text.is_some_and(|text| text.strip_prefix(name).is_some_and(|rest| rest.first() == Some(&0)))
    })?;
    number(entry + 8, 8).map(|place| place as u64)
}
