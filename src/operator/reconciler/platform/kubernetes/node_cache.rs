//! A watch on Nodes, for the placement of members, for `onDrain: Migrate`, and for members without PVCs.
//!
//! It starts on first use, so an operator that has only clusters of one or two members receives no Node updates.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use futures::StreamExt;
use k8s_openapi::api::core::v1::{Node, NodeStatus};
use kube::api::ObjectMeta;
use kube::runtime::watcher::{self, Event};
use kube::{Api, Client, ResourceExt};
use kvorum_planner::observed::{Observed, Topology};
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;

use super::nodes::NodePin;
use super::placement::summarize;
use super::watch::{is_forbidden, watch};

#[derive(Default)]
pub(super) struct NodeCache {
    nodes: Arc<Mutex<Nodes>>,
    task: OnceLock<AbortOnDropHandle<()>>,
}

impl NodeCache {
    /// Returns the node that a volume is bound to. `None` means that the caller must ask the API server.
    pub(super) fn find(&self, client: Client, pin: &NodePin) -> Option<Node> {
        self.start(client);
        self.nodes.lock().find(pin).cloned()
    }

    /// Like [`Self::find`], by the node's name.
    pub(super) fn named(&self, client: Client, name: &str) -> Option<Node> {
        self.start(client);
        self.nodes.lock().by_name.get(name).cloned()
    }

    /// Returns the nodes that the cluster's members run on or could move to.
    pub(super) fn topology(&self, client: Client, observed: &Observed) -> Topology {
        if observed.spec.replicas < 3 && observed.spec.leader.is_none() {
            return Topology::Irrelevant;
        }
        self.start(client);
        let nodes = self.nodes.lock();
        match &nodes.error {
            Some(error) => Topology::Unreadable(error.clone()),
            None if nodes.is_complete => Topology::Known(summarize(&nodes.by_name, observed)),
            None => Topology::Pending,
        }
    }

    fn start(&self, client: Client) {
        self.task.get_or_init(|| {
            let nodes = Arc::clone(&self.nodes);
            let task = watch(Api::all(client), None).for_each(move |event| {
                nodes.lock().apply(event);
                std::future::ready(())
            });
            AbortOnDropHandle::new(tokio::spawn(task))
        });
    }
}

#[derive(Default)]
struct Nodes {
    /// The labels, spec and Ready condition of each node. It is empty while the watch is down.
    by_name: BTreeMap<String, Node>,
    is_complete: bool,
    /// Set if the operator may not list nodes.
    error: Option<String>,
}

impl Nodes {
    fn apply(&mut self, event: watcher::Result<Event<Node>>) {
        match event {
            Ok(Event::Apply(node) | Event::InitApply(node)) => {
                let name = node.name_any();
                let metadata = ObjectMeta { labels: node.metadata.labels, ..ObjectMeta::default() };
                let mut conditions = node.status.and_then(|status| status.conditions).unwrap_or_default();
                conditions.retain(|condition| condition.type_ == "Ready");
                let status = Some(NodeStatus { conditions: Some(conditions), ..NodeStatus::default() });
                self.by_name.insert(name, Node { metadata, spec: node.spec, status });
            }
            Ok(Event::Delete(node)) => drop(self.by_name.remove(&node.name_any())),
            Ok(Event::Init) => (self.by_name, self.is_complete) = (BTreeMap::new(), false),
            Ok(Event::InitDone) => (self.is_complete, self.error) = (true, None),
            Err(error) => {
                if self.error.is_none() {
                    tracing::warn!(%error, "failed to watch Nodes");
                }
                let advice = "the operator lacks permission to list Nodes; set rbac.nodes=true in the chart";
                *self = Self { error: is_forbidden(&error).then(|| advice.to_owned()), ..Self::default() };
            }
        }
    }

    fn find(&self, pin: &NodePin) -> Option<&Node> {
        let named = self.by_name.get(&pin.node).filter(|node| pin.accepts_namesake(node));
        named.or_else(|| self.by_name.values().find(|node| node.labels().get(&pin.label) == Some(&pin.node)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn nodes_are_found_by_name_or_label_while_the_watch_runs() {
        let node = |name: &str, host: &str| -> Node {
            let metadata = json!({ "name": name, "labels": { "host": host } });
            serde_json::from_value(json!({ "metadata": metadata, "spec": { "providerID": name } })).unwrap()
        };
        let find = |nodes: &Nodes, label: &str, node: &str| {
            nodes.find(&NodePin { label: label.into(), node: node.into() })?.spec.clone()?.provider_id
        };
        let mut nodes = Nodes::default();
        nodes.apply(Ok(Event::InitApply(node("a", "b"))));
        nodes.apply(Ok(Event::Apply(node("b", "c"))));
        assert_eq!(find(&nodes, "host", "b").as_deref(), Some("a"));
        assert_eq!(find(&nodes, "driver/node", "b").as_deref(), Some("b"));
        nodes.apply(Ok(Event::Delete(node("a", "b"))));
        assert_eq!(find(&nodes, "host", "b"), None);
        nodes.apply(Err(watcher::Error::NoResourceVersion));
        assert_eq!(find(&nodes, "host", "c"), None);
    }
}
