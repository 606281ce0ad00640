//! openraft's storage conformance suite, run on the real WAL, checkpoints and state machine.

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};

use super::*;
use crate::host::Host;
use crate::log::state_machine::StateMachine;
use crate::log::store::LogStore;
use crate::start::wiring::{Callers, open_storage};
use crate::types::{RaftTerm, TypeConfig};

impl From<u64> for RaftTerm {
    fn from(term: u64) -> Self {
        Self(term)
    }
}

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let member = TestMember::new(0).await;
        let options = member.options(Arc::new(Disk::default()), 10_000, TIMING);
        let (_, log, state_machine) =
            open_storage(options, Host::current().unwrap(), &Callers::on(None)).unwrap();
        Ok((member.disk, log, state_machine))
    }
}

#[tokio::test]
async fn the_storage_passes_the_openraft_suite() {
    Suite::test_all(Builder).await.unwrap();
}
