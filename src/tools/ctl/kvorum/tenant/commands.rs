//! The `tenant` commands.

use crate::base::command::{Command, group, online};
use crate::base::flags::{switch, text};
use crate::kvorum::tenant;

pub(crate) fn command() -> Command {
    let subcommands = [
        online("set <ROLE>", "Creates a tenant, or changes the limits that you name", tenant::set)
            .flags([
                text("prefix", "", "Prefix of the tenant's keys (default: its current prefix)"),
                text("quota", "", "Limit of its current keys and values, such as 2Gi, or none to only measure (default: unchanged, at first none)").value_name("SIZE"),
                text("history-quota", "", "Additional space for its history, or auto to follow --quota (default: unchanged, at first auto)").value_name("SIZE"),
            ])
            .exact(),
        online("get <ROLE>", "Shows a tenant's usage and limits", tenant::get)
            .details("The tenant's own users may run it. -w json prints JSON."),
        online("list", "Shows the usage and limits of all tenants", tenant::list)
            .flags([switch("commands", "Print a bash script that sets the same limits again")])
            .details("-w json prints JSON."),
        online("leases <ROLE>", "Lists the leases that a tenant's users have granted, or revokes them", tenant::leases::run)
            .flags([switch("revoke", "Revoke them and delete their keys, but skip those with a key outside the tenant's prefix")])
            .details("It needs the root role. -w json prints JSON.")
            .exact(),
        online("remove <ROLE>", "Removes a tenant's limits, and keeps its keys and its role", tenant::remove)
            .exact(),
    ];
    group("tenant", "Limits the space of a role's key prefix", subcommands)
}
