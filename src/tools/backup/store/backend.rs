//! The library's client for a store. It is rebuilt when a credential file changes or the store needs other settings.

use std::sync::Arc;

use object_store::ObjectStore;
use parking_lot::Mutex;

use super::StoreConfig;
use super::http::Connector;

/// Settings that some S3 services require and others reject. They are enabled once a request has failed without them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Quirks {
    pub checksums: bool,
    pub single_deletes: bool,
}

pub(super) struct Backend {
    config: StoreConfig,
    connector: Connector,
    current: Mutex<Current>,
}

struct Current {
    objects: Arc<dyn ObjectStore>,
    quirks: Quirks,
    credential_file: Option<String>,
}

impl Backend {
    pub(super) fn new(config: StoreConfig, connector: Connector) -> object_store::Result<Backend> {
        let (quirks, credential_file) = (config.initial_quirks(), config.read_credential_file());
        let objects = config.build(&connector, quirks)?;
        Ok(Backend { config, connector, current: Mutex::new(Current { objects, quirks, credential_file }) })
    }

    /// Returns the client for the next request. An unusable credential file leaves the previous one in use.
    pub(super) fn objects(&self) -> Arc<dyn ObjectStore> {
        let mut current = self.current.lock();
        let credential_file = self.config.read_credential_file();
        if credential_file != current.credential_file
            && let Ok(objects) = self.config.build(&self.connector, current.quirks)
        {
            (current.objects, current.credential_file) = (objects, credential_file);
        }
        current.objects.clone()
    }

    pub(super) fn quirks(&self) -> Quirks {
        self.current.lock().quirks
    }

    pub(super) fn enable(&self, enable: fn(&mut Quirks)) -> object_store::Result<()> {
        let mut current = self.current.lock();
        let mut quirks = current.quirks;
        enable(&mut quirks);
        if quirks != current.quirks {
            (current.objects, current.quirks) = (self.config.build(&self.connector, quirks)?, quirks);
        }
        Ok(())
    }
}
