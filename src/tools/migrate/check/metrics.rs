//! Reads the few metrics of the source that show what no call does.

use kvorum_client::Client;

pub(super) struct Page(String);

/// Returns `None` if the client URL serves no metrics, as with `--listen-client-http-urls`.
pub(super) async fn read(member: &Client) -> Option<Page> {
    let response = member.http_get("/metrics").await.ok().filter(|response| response.code == 200)?;
    Some(Page(String::from_utf8_lossy(&response.body).into_owned()))
}

impl Page {
    pub(super) fn quota_bytes(&self) -> Option<u64> {
        self.sum("etcd_server_quota_backend_bytes", "")
    }

    pub(super) fn member_id(&self) -> Option<u64> {
        let id = self.0.lines().find_map(|line| line.strip_prefix("etcd_server_id{server_id=\""))?;
        u64::from_str_radix(id.split('"').next()?, 16).ok()
    }

    pub(super) fn watch_streams(&self) -> Option<u64> {
        self.sum("etcd_debugging_mvcc_watch_stream_total", "")
    }

    pub(super) fn keep_alive_streams(&self) -> u64 {
        let count = |name| self.sum(name, "grpc_method=\"LeaseKeepAlive\"").unwrap_or(0);
        count("grpc_server_started_total").saturating_sub(count("grpc_server_handled_total"))
    }

    fn sum(&self, name: &str, label: &str) -> Option<u64> {
        let series = self.0.lines().filter_map(|line| line.strip_prefix(name));
        let series = series.filter(|rest| rest.starts_with([' ', '{']) && rest.contains(label));
        let values = series.filter_map(|rest| rest.rsplit(' ').next()?.parse::<f64>().ok());
        values.reduce(|sum, value| sum + value).map(|sum| sum as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_streams_are_the_started_ones_that_have_not_ended() {
        let page = Page(
            r#"# HELP grpc_server_started_total 9
grpc_server_started_total{grpc_method="LeaseKeepAlive"} 7
grpc_server_started_total{grpc_method="Put"} 100
grpc_server_handled_total{grpc_code="OK",grpc_method="LeaseKeepAlive"} 1
grpc_server_handled_total{grpc_code="Canceled",grpc_method="LeaseKeepAlive"} 4
etcd_server_quota_backend_bytes 2.147483648e+09"#
                .to_owned(),
        );
        assert_eq!(
            (page.keep_alive_streams(), page.quota_bytes(), page.watch_streams()),
            (2, Some(1 << 31), None)
        );
    }
}
