//! Keys from the real `age-keygen`, in the test's directory.

use std::fs;
use std::io::Write;

use kvorum_testkit::context::TestContext;
use kvorum_testkit::tools::tool;

use super::fixture::{Store, execute};

/// The file that holds every private key of a test.
pub(super) const ALL_KEYS: &str = "all.key";

/// Writes a private key to `NAME.key` and appends it to [`ALL_KEYS`]. Returns its public key.
pub(super) async fn generate(ctx: &TestContext, name: &str) -> String {
    generate_with(ctx, name, "").await
}

/// `options` end with a space.
pub(super) async fn generate_with(ctx: &TestContext, name: &str, options: &str) -> String {
    execute(ctx, tool("age-keygen"), &format!("{options}-o {name}.key")).await;
    let key = fs::read(ctx.dir().join(format!("{name}.key"))).unwrap();
    let all = fs::File::options().append(true).create(true).open(ctx.dir().join(ALL_KEYS));
    all.unwrap().write_all(&key).unwrap();
    execute(ctx, tool("age-keygen"), &format!("-y {name}.key")).await.trim().to_owned()
}

/// Returns the flags of a writer, each after a space.
pub(super) fn encrypt_to(recipients: &[&String]) -> String {
    recipients.iter().map(|recipient| format!(" --encrypt-to={recipient}")).collect()
}

impl Store<'_> {
    /// Runs commands as the user of another machine, which has its own default digest key.
    pub(super) fn on_machine(&self, name: &str) -> Self {
        self.with_variable("HOME", self.ctx.dir().join(name).to_str().unwrap())
    }

    pub(super) fn with_key(&self, name: &str) -> Self {
        self.with_flag(format!("--identity-file={name}.key"))
    }
}
