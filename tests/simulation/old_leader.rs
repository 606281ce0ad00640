//! A leader is paused and cut off until its successor has written, and then continues while its clients read.
//!
//! Random faults seldom produce this, and it is the case in which a read must confirm the leadership.

use rand::rngs::StdRng;

use crate::cluster::Cluster;
use crate::faults::{self, Fault};
use crate::scenario::check_liveness;
use crate::world::{config, machine, world};

const ROUNDS: usize = 8;

pub(crate) fn run(cluster: &mut Cluster, plan: &mut StdRng) {
    for _ in 0..ROUNDS {
        check_liveness(cluster, &[]);
        let Some(leader) = world(|world| world.leader()) else { continue };
        for fault in [Fault::Pause, Fault::Partition] {
            faults::inject_on(cluster, fault, vec![leader], plan);
        }
        check_liveness(cluster, &[leader]);
        machine(leader, |machine| machine.is_paused = false);
        cluster.run_for(config().timing.election / 2);
    }
}
