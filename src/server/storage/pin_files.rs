//! Pin files, which list blocks that no checkpoint lists yet, so that they survive a restart.
//!
//! `ID.pin` has the [container](crate::checkpoint_stream) of a checkpoint. The owner defines its content.

use std::io::{self, ErrorKind, Read};
use std::path::PathBuf;

use crate::checkpoint::Checkpoints;
use crate::checkpoint_stream;
use crate::segments::parse_name;

const SUFFIX: &str = ".pin";

impl Checkpoints {
    fn pin_path(&self, id: u64) -> PathBuf {
        self.folder.join(format!("{id:016x}{SUFFIX}"))
    }

    pub fn list_pins(&self) -> io::Result<Vec<u64>> {
        Ok(self.fs.list(&self.folder)?.iter().filter_map(|name| parse_name(name, SUFFIX)).collect())
    }

    pub fn read_pin(&self, id: u64) -> io::Result<Vec<u8>> {
        let file = self.fs.open(&self.pin_path(id))?;
        let mut stored = vec![0; file.size_bytes()? as usize];
        file.read_at(&mut stored, 0)?;
        let (_, content) = checkpoint_stream::read(&mut &stored[..], |body| {
            let (mut len, mut content) = ([0; 8], Vec::new());
            body.read_exact(&mut len)?;
            body.take(u64::from_le_bytes(len)).read_to_end(&mut content)?;
            Ok(content)
        })?;
        Ok(content)
    }

    /// Creates or replaces a pin file, atomically and durably. Calls with one ID must not overlap.
    pub fn write_pin(&self, id: u64, content: &[u8]) -> io::Result<()> {
        let (mut stored, len) = (Vec::new(), (content.len() as u64).to_le_bytes());
        checkpoint_stream::write(&mut stored, &[], |body| body.write_all(&[&len, content].concat()))?;
        let temporary = self.pin_path(id).with_extension("pin.tmp");
        let file = self.fs.create(&temporary)?;
        file.write_at(&stored, 0)?;
        file.sync_data()?;
        self.fs.rename(&temporary, &self.pin_path(id))?;
        self.fs.sync_folder(&self.folder)
    }

    /// The file may return after a crash, without its segments.
    pub fn remove_pin(&self, id: u64) -> io::Result<()> {
        match self.fs.remove(&self.pin_path(id)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }
}
