//! Released names that Kvorum no longer uses.

use kvorum_core::reason::ReasonCode;

pub use crate::bootstrapper::Bootstrapper as Founding;
use crate::bootstrapper::Unidentified;
use crate::directory::identity::Identity;
use crate::error::Error;
pub use crate::flags::BootstrapFlags as FirstStart;
pub use crate::offline::directory::OfflineDirectory as Offline;
pub use crate::status::local_member::ServerHooks as Running;
use crate::status::refusal::Refusal;
pub use crate::status::report::MemberStatus as Standing;

impl Founding {
    /// Returns the durable identity. Never returns if the data is unusable.
    ///
    /// # Errors
    /// [`Error::Refused`] if waiting cannot help, [`Error::Disk`] or [`Error::Recovery`] after an I/O error.
    #[deprecated(note = "use `identify`")]
    pub async fn identity(&self) -> Result<Identity, Error> {
        match self.establish_identity().await {
            Ok(identity) => Ok(identity),
            Err(Unidentified::Refused(refusal)) => self.report_forever(refusal).await,
            Err(Unidentified::Rejected(code, reason)) => {
                *self.refusal_code.lock() = Some(code);
                Err(Error::Refused(reason))
            }
            Err(Unidentified::Failed(error)) => Err(error),
        }
    }

    #[deprecated(note = "use `report_refusal`")]
    pub async fn stay_held(&self) {
        self.report_forever(Refusal::Held).await
    }

    #[deprecated(note = "use `report_refusal`")]
    pub async fn stay_refused(&self, reason: &str) {
        let code = self.refusal_code.lock().unwrap_or(ReasonCode::InvalidConfiguration);
        self.report_forever(Refusal::Rejected(code, reason.to_owned())).await
    }

    #[deprecated(note = "use `report_refusal`")]
    pub async fn stay_out(&self, reason: &str) {
        self.report_forever(Refusal::Corrupt(reason.to_owned())).await
    }

    /// # Errors
    /// [`Error::Disk`].
    #[deprecated(note = "use `mark`")]
    pub async fn withdraw(&self, reason: &str) -> Result<(), Error> {
        self.mark(&Refusal::Corrupt(reason.to_owned())).await
    }

    async fn report_forever(&self, refusal: Refusal) -> ! {
        self.report_refusal(&refusal).await;
        std::future::pending().await
    }
}
