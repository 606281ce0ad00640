//! The plugin reaches the API server whenever kubectl does, and by the same route.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use anyhow::{Result, ensure};
use kvorum_testkit::programs::program;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::bench::Bench;
use crate::restores::block_on;
use crate::scenes::text;

/// An HTTP proxy, a SOCKS proxy and an OIDC issuer on one port. The proxies lead only to the API server.
struct Mock {
    api_server: String,
    issuer: Value,
    tunnels: AtomicUsize,
}

impl Mock {
    async fn serve(self: Arc<Self>, stream: TcpStream) -> Result<()> {
        let (mut stream, mut head) = (BufReader::new(stream), String::new());
        if stream.fill_buf().await?.starts_with(&[5]) {
            // A greeting with one method, and then a request for an IPv4 address.
            stream.read_exact(&mut [0; 3]).await?;
            stream.write_all(&[5, 0]).await?;
            stream.read_exact(&mut [0; 10]).await?;
            stream.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).await?;
        } else {
            while stream.read_line(&mut head).await? > 2 {}
            if !head.starts_with("CONNECT") {
                let response =
                    format!("HTTP/1.0 200 OK\r\nContent-Type: application/json\r\n\r\n{}", self.issuer);
                stream.write_all(response.as_bytes()).await?;
                stream.shutdown().await?;
                return Ok(stream.read_to_string(&mut head).await.map(drop)?);
            }
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
        }
        self.tunnels.fetch_add(1, SeqCst);
        tokio::io::copy_bidirectional(&mut stream, &mut TcpStream::connect(&self.api_server).await?).await?;
        Ok(())
    }
}

pub(crate) fn like_kubectl(bench: &'static Bench) -> Result<()> {
    let base: Value =
        serde_json::from_str(&bench.kubectl(&["config", "view", "--flatten", "--minify", "-o=json"])?)?;
    let token =
        bench.kubectl(&["-n", "kvorum-system", "create", "token", "kvorum-operator"])?.trim().to_owned();
    let api = text(&base["clusters"][0]["cluster"]["server"]).replace("https://", "");
    let listener = block_on(TcpListener::bind("127.0.0.1:0"))?;
    let (address, host) = (listener.local_addr()?, api.split(':').next().unwrap_or_default());
    let url = format!("http://{address}");
    let issuer =
        json!({ "token_endpoint": url, "access_token": "a", "id_token": token, "refresh_token": "rotated" });
    let mock = Arc::new(Mock { api_server: api.clone(), issuer, tunnels: AtomicUsize::new(0) });
    let server = mock.clone();
    let task = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(server.clone().serve(stream));
        }
    });

    let with = |kind: &str, field: &str, value: Value| {
        let mut config = base.clone();
        if kind == "user" {
            config["users"][0]["user"] = json!({});
        }
        config[format!("{kind}s")][0][kind][field] = value;
        config
    };
    let version = "client.authentication.k8s.io/v1";
    let credential = json!({ "apiVersion": version, "kind": "ExecCredential", "status": { "token": token } });
    let exec = json!({ "apiVersion": version, "command": "echo", "args": [credential.to_string()], "interactiveMode": "Never" });
    let oidc = json!({ "name": "oidc", "config": { "idp-issuer-url": url, "client-id": "a", "refresh-token": "first" } });
    let variables = [
        format!("HTTPS_PROXY={url}"),
        format!("https_proxy={address}"),
        format!("HTTPS_PROXY=socks5://{address}"),
        format!("HTTP_PROXY={url}"),
        format!("HTTPS_PROXY={url} NO_PROXY=<local>,a/b,,{host}/16"),
        format!("HTTPS_PROXY={url} no_proxy={api}"),
        format!("HTTPS_PROXY={url} NO_PROXY={host}:1"),
    ];
    let configs = [
        ("NO_PROXY=*", with("cluster", "proxy-url", json!(url))),
        ("KUBECONFIG=missing:empty::users:config", with("user", "token", json!("wrong"))),
        ("", with("user", "exec", exec)),
        ("", with("user", "auth-provider", oidc)),
    ];
    for (variables, config) in variables.iter().map(|text| (text.as_str(), base.clone())).chain(configs) {
        let route = |program: &str, line: &str| {
            let home = tempfile::tempdir()?;
            fs::write(home.path().join("config"), config.to_string())?;
            fs::write(home.path().join("users"), json!({ "users": base["users"] }).to_string())?;
            fs::write(home.path().join("empty"), "")?;
            let mut command = std::process::Command::new(program);
            command
                .env_clear()
                .env("PATH", bench.path_with_tools())
                .env("HOME", home.path())
                .env("KUBECONFIG", "config");
            command.envs(variables.split(' ').filter_map(|pair| pair.split_once('=')));
            let output = command.current_dir(&home).args(line.split(' ')).output()?;
            let error = String::from_utf8_lossy(&output.stderr);
            ensure!(
                error.contains("absent") && error.contains("not found"),
                "{program} with {variables:?}: {error}"
            );
            let is_refreshed = fs::read_to_string(home.path().join("config"))?.contains("rotated");
            Ok((mock.tunnels.swap(0, SeqCst) > 0, is_refreshed))
        };
        let (kubectl, plugin) =
            (route("kubectl", "get kvc absent")?, route(program("kubectl-kvorum"), "status absent")?);
        ensure!(
            kubectl == plugin,
            "proxy and token refresh with {variables:?}: kubectl {kubectl:?}, the plugin {plugin:?}"
        );
    }
    task.abort();
    Ok(())
}
