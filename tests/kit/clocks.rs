//! Shifts the wall clock of one process. A static program ignores `LD_PRELOAD`, so this patches its vDSO instead.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

const SYMBOL: &[u8] = b"__vdso_clock_gettime";

/// The ELF section type of the dynamic symbol table.
const SHT_DYNSYM: usize = 11;

pub struct ShiftedClock {
    memory: File,
    /// The address of the offset in the patched code.
    seconds_at: u64,
}

/// Moves the clock of a process ahead. `process` is its directory in `/proc`.
pub fn shift(process: &Path, ahead: Duration) -> Result<ShiftedClock> {
    ensure!(cfg!(target_arch = "x86_64"), "clocks can be shifted on x86_64 only");
    let maps = fs::read_to_string(process.join("maps"))?;
    let range = maps.lines().find_map(|line| line.strip_suffix("[vdso]")?.split_once(' '));
    let (start, end) = range.and_then(|(range, _)| range.split_once('-')).context("it has no vDSO")?;
    let [start, end] = [start, end].map(|address| u64::from_str_radix(address, 16));
    let (start, end) = (start?, end?);
    let memory = OpenOptions::new().read(true).write(true).open(process.join("mem"))?;
    let mut code = vec![0; usize::try_from(end - start)?];
    memory.read_exact_at(&mut code, start)?;
    let at = start + find_symbol(&code, SYMBOL).context("no such name in the vDSO")?;
    let patch = shifted_clock_gettime(i32::try_from(ahead.as_secs())?);
    memory.write_all_at(&patch, at)?;
    Ok(ShiftedClock { memory, seconds_at: at + patch.len() as u64 - 5 })
}

impl ShiftedClock {
    /// Sets the offset to zero. The patch stays, because a thread may be executing it.
    pub fn reset(self) -> io::Result<()> {
        self.memory.write_all_at(&0_i32.to_le_bytes(), self.seconds_at)
    }
}

/// Returns machine code that makes the system call, and adds `seconds` for `CLOCK_REALTIME`.
fn shifted_clock_gettime(seconds: i32) -> Vec<u8> {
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

/// Returns the offset of a symbol in an ELF image.
fn find_symbol(image: &[u8], name: &[u8]) -> Option<u64> {
    let number = |at: usize, bytes: usize| {
        let held = image.get(at..at + bytes)?;
        Some(held.iter().rev().fold(0, |sum, byte| (sum << 8) | usize::from(*byte)))
    };
    let (sections, count) = (number(40, 8)?, number(60, 2)?);
    let section = |index: usize| sections + 64 * index;
    let names = (0..count).map(section).find(|at| number(at + 4, 4) == Some(SHT_DYNSYM))?;
    let (table, size) = (number(names + 24, 8)?, number(names + 32, 8)?);
    let texts = number(section(number(names + 40, 4)?) + 24, 8)?;
    let mut entries = (table..table + size).step_by(24);
    let entry = entries.find(|entry| {
        let text = number(*entry, 4).and_then(|text| image.get(texts + text..));
        text.is_some_and(|text| text.strip_prefix(name).is_some_and(|rest| rest.first() == Some(&0)))
    })?;
    number(entry + 8, 8).map(|place| place as u64)
}
