//! Finds the account of a call. This runs before the call is queued, so it never waits or checks a signature.

use http::{Extensions, HeaderMap};
use kvorum_client::CredentialCheck;

use super::options::TokenKind;
use super::{Access, simple_token, token_in};
use crate::rpc::limits::shares::{Claim, LastShare, Owner, Share};
use crate::rpc::pipeline::observe::Origin;

impl Access {
    /// Credentials have the same precedence as in [`Access::authenticate`].
    pub(in crate::rpc) fn share(&self, headers: &HeaderMap, extensions: &Extensions) -> Share {
        let (inner, unknown) = (&*self.inner, LastShare::default());
        let connection = extensions.get().map_or(&unknown, Origin::last_share);
        let share = |claim, owner: &dyn Fn() -> Option<Owner>| inner.accounts.share(connection, claim, owner);
        let service = inner.options.service_credentials.as_ref().map(|hashes| hashes.check(headers));
        if matches!(service, Some(CredentialCheck::Accepted(_))) {
            share(Claim::Service, &|| Some(Owner::Service))
        } else if let Some(token) = token_in(headers) {
            share(Claim::Token(token.as_bytes()), &|| self.token_owner(token))
        } else if let Some(user) = self.certificate_user(headers, extensions) {
            share(Claim::Certificate, &|| Some(self.owner(user)))
        } else {
            share(Claim::None, &|| Some(Owner::Anonymous))
        }
    }

    fn token_owner(&self, token: &str) -> Option<Owner> {
        match &self.inner.options.tokens {
            TokenKind::Simple => {
                let (digest, _) = simple_token::parse(token)?;
                Some(self.owner(&self.inner.state.sessions().get(digest.as_ref())?.user))
            }
            TokenKind::Jwt(jwt) => Some(self.owner(&jwt.cached(token)?.username)),
            TokenKind::Disabled => None,
        }
    }

    fn owner(&self, user: &str) -> Owner {
        match self.inner.state.tenant_of_user(user) {
            Some(tenant) => Owner::Tenant(tenant.name.clone()),
            None if self.inner.state.auth().is_enabled() => Owner::User(user.to_owned()),
            None => Owner::Anonymous,
        }
    }
}
