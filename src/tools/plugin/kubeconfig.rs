//! kubectl's connection flags, applied on top of the kubeconfig.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use kube::Config;
use kube::config::{KubeConfigOptions, Kubeconfig, KubeconfigError};

#[derive(clap::Args)]
#[command(next_help_heading = "kubectl options")]
pub(crate) struct Connection {
    /// Namespace of the cluster
    #[arg(short, long, global = true)]
    namespace: Option<String>,
    /// Path of the kubeconfig file
    #[arg(long, global = true, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// kubeconfig context to use
    #[arg(long, global = true, value_name = "NAME")]
    context: Option<String>,
    /// kubeconfig cluster to use
    #[arg(long = "cluster", global = true, hide_short_help = true, value_name = "NAME")]
    kube_cluster: Option<String>,
    /// kubeconfig user to use
    #[arg(long, global = true, hide_short_help = true, value_name = "NAME")]
    user: Option<String>,
    /// URL of the API server
    #[arg(short, long, global = true, hide_short_help = true, value_name = "URL")]
    server: Option<String>,
    /// Bearer token for the API server
    #[arg(long, global = true, hide_short_help = true)]
    token: Option<String>,
    /// User to impersonate
    #[arg(long = "as", global = true, hide_short_help = true, value_name = "USER")]
    as_user: Option<String>,
    /// Group to impersonate. Can be repeated
    #[arg(long, global = true, hide_short_help = true, value_name = "GROUP")]
    as_group: Vec<String>,
    /// CA certificate of the API server
    #[arg(long, global = true, hide_short_help = true, value_name = "FILE")]
    certificate_authority: Option<PathBuf>,
    /// Client certificate for the API server
    #[arg(long, global = true, hide_short_help = true, value_name = "FILE")]
    client_certificate: Option<String>,
    /// Key of the client certificate
    #[arg(long, global = true, hide_short_help = true, value_name = "FILE")]
    client_key: Option<String>,
    /// Name to verify in the API server's certificate
    #[arg(long, global = true, hide_short_help = true, value_name = "NAME")]
    tls_server_name: Option<String>,
    /// Do not verify the API server's certificate
    #[arg(long, global = true, hide_short_help = true, value_name = "BOOL")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    insecure_skip_tls_verify: Option<bool>,
    /// How long to wait for the API server. 0 means no limit
    #[arg(long, global = true, hide_short_help = true, value_parser = crate::cli::parse_duration)]
    request_timeout: Option<Duration>,
}

impl Connection {
    pub(crate) async fn config(&self) -> Result<Config> {
        let load =
            async || self.load().await.context("cannot load the kubeconfig; set KUBECONFIG or --kubeconfig");
        let mut config = load().await?;
        if self.token.is_none()
            && config.auth_info.auth_provider.as_ref().is_some_and(|provider| provider.name == "oidc")
        {
            self.refresh_oidc_token().await;
            config = load().await?;
        }
        if let Some(server) = &self.server {
            config.cluster_url = server.parse().with_context(|| format!("--server={server} is not a URL"))?;
        }
        if config.proxy_url.is_none() {
            config.proxy_url =
                crate::proxy::from_environment(&config.cluster_url, |name| std::env::var(name).ok())?;
        }
        config.proxy_url = config.proxy_url.take().map(crate::proxy::escape_credentials).transpose()?;
        if let Some(warning) = config.proxy_url.as_ref().and_then(crate::proxy::check_credentials) {
            crate::output::note(warning);
        }
        if let Some(namespace) = &self.namespace {
            config.default_namespace = crate::session::check_name(namespace)?.to_owned();
        }
        if let Some(timeout) = self.request_timeout.filter(|timeout| !timeout.is_zero()) {
            (config.connect_timeout, config.read_timeout) = (Some(timeout), Some(timeout));
        }
        config.root_cert_file = self.certificate_authority.clone().or(config.root_cert_file);
        config.tls_server_name = self.tls_server_name.clone().or(config.tls_server_name);
        config.accept_invalid_certs = self.insecure_skip_tls_verify.unwrap_or(config.accept_invalid_certs);
        let auth = &mut config.auth_info;
        if let Some(token) = &self.token {
            (auth.token, auth.exec, auth.auth_provider) = (Some(token.clone().into()), None, None);
        }
        if let Some(path) = &self.client_certificate {
            (auth.client_certificate, auth.client_certificate_data) = (Some(path.clone()), None);
        }
        if let Some(path) = &self.client_key {
            (auth.client_key, auth.client_key_data) = (Some(path.clone()), None);
        }
        auth.impersonate = self.as_user.clone().or(auth.impersonate.take());
        if !self.as_group.is_empty() {
            auth.impersonate_groups = Some(self.as_group.clone());
        }
        Ok(config)
    }

    /// Lets kubectl refresh the token, because kubectl also stores the new refresh token. An issuer may revoke the old one.
    async fn refresh_oidc_token(&self) {
        let mut kubectl = tokio::process::Command::new("kubectl");
        kubectl.args(["get", "--raw=/version", "--request-timeout=30s"]);
        let path = self.kubeconfig.as_ref().map(|path| path.display().to_string());
        let flags = [
            ("kubeconfig", &path),
            ("context", &self.context),
            ("cluster", &self.kube_cluster),
            ("user", &self.user),
            ("server", &self.server),
        ];
        kubectl.args(flags.iter().filter_map(|(flag, value)| Some(format!("--{flag}={}", value.as_ref()?))));
        if !kubectl.output().await.is_ok_and(|output| output.status.success()) {
            crate::output::note(
                "warning: `kubectl get --raw=/version` failed, so the OIDC token may have expired",
            );
        }
    }

    /// The result has only the kubeconfig's own proxy, to which `NO_PROXY` does not apply.
    async fn select(&self, kubeconfig: Kubeconfig) -> Result<Config> {
        let context = self.context.as_ref().or(kubeconfig.current_context.as_ref());
        let context = kubeconfig.contexts.iter().find(|named| Some(&named.name) == context);
        let name = self.kube_cluster.as_ref().or_else(|| Some(&context?.context.as_ref()?.cluster));
        let cluster = kubeconfig.clusters.iter().find(|named| Some(&named.name) == name);
        let proxy =
            cluster.and_then(|named| named.cluster.as_ref()?.proxy_url.clone()).filter(|url| !url.is_empty());
        let options = KubeConfigOptions {
            context: self.context.clone(),
            cluster: self.kube_cluster.clone(),
            user: self.user.clone(),
        };
        let mut config = match Config::from_custom_kubeconfig(kubeconfig, &options).await {
            Err(KubeconfigError::ParseNoProxy(_)) => {
                return Err(crate::proxy::restart_with_valid_exemptions());
            }
            loaded => loaded?,
        };
        config.proxy_url = proxy.map(|url| url.parse()).transpose()?;
        Ok(config)
    }

    async fn load(&self) -> Result<Config> {
        if let Some(path) = &self.kubeconfig {
            return self.select(Kubeconfig::read_from(path)?).await;
        }
        match (read_merged(), &self.server) {
            (Ok(kubeconfig), _) => self.select(kubeconfig).await,
            (Err(error), _) if self.context.is_some() => Err(error.into()),
            (Err(_), Some(server)) => Ok(Config::new(server.parse()?)),
            (Err(error), None) => Config::incluster().map_err(|_| error.into()),
        }
    }
}

/// Merges the files of `KUBECONFIG`. Like kubectl, it skips those that do not exist.
fn read_merged() -> Result<Kubeconfig, KubeconfigError> {
    let list = std::env::var_os("KUBECONFIG").unwrap_or_default();
    let files = std::env::split_paths(&list).filter(|path| path.exists()).map(Kubeconfig::read_from);
    files.reduce(|first, next| first?.merge(next?)).unwrap_or_else(Kubeconfig::read)
}
