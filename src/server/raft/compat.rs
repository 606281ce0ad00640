//! Released names that Kvorum no longer uses.

use std::io;
use std::path::Path;

use kvorum_core::recovery::Position;
use tokio::net::TcpStream;

use crate::handle::Handle;
use crate::recovery::files::RaftFiles;
use crate::recovery::force_new_cluster::Anew;

impl Handle {
    #[deprecated(since = "0.6.0", note = "use `serve_peer_stream`")]
    pub async fn serve_peer(&self, stream: TcpStream) -> io::Result<()> {
        self.serve_peer_stream(stream.into());
        Ok(())
    }
}

#[deprecated(since = "0.6.0", note = "use `RaftFiles::inspect`")]
pub fn inspect(wal: &Path, snap: &Path) -> Position {
    RaftFiles::read_only(wal, snap).inspect()
}

#[deprecated(since = "0.6.0", note = "use `RaftFiles::force_new_cluster`")]
pub fn begin_anew(wal: &Path, snap: &Path, anew: &Anew) -> io::Result<()> {
    RaftFiles::on_disk(wal, snap).force_new_cluster(anew)
}
