//! A member becomes the leader over its open connections, while a firewall drops new connections to it.
//!
//! Its followers receive heartbeats but cannot forward a write, so they must elect another leader.

use rand::rngs::StdRng;

use crate::cluster::Cluster;
use crate::faults::{self, Fault};
use crate::scenario::check_liveness;
use crate::world::{config, world};

const ROUNDS: usize = 3;

pub(crate) fn run(cluster: &mut Cluster, plan: &mut StdRng) {
    for _ in 0..ROUNDS {
        check_liveness(cluster, &[]);
        let Some(leader) = world(|world| world.leader()) else { continue };
        let target = leader % config().size + 1;
        // The restart closes the forward links of an earlier term.
        cluster.kill(target);
        check_liveness(cluster, &[]);
        cluster.run_for(config().timing.election);
        faults::inject_on(cluster, Fault::InboundBlocked, vec![target], plan);
        world(|world| world.admin.transfer_to = Some(target));
        cluster.run_until(3 * config().timing.election, |world| world.leader() == Some(target));
        check_liveness(cluster, &[target]);
    }
}
