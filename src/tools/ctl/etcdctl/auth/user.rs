//! `user`: manages users, their passwords and their roles.

use kvorum_core::text::BYTE_ORDER_MARK;
use kvorum_proto::{authpb, etcdserverpb as pb};

use crate::base::fail::Failure;
use crate::base::session::Session;
use crate::base::stderr::{log_line, say};
use crate::base::stdout::print;
use crate::base::terminal;

const DROPPED_WORDS: &str = "the password is only the first word of the line, as in etcdctl; to keep the whole line, \
    set the password with kvorumctl";

pub(crate) async fn add(mut session: Session) -> Result<(), Failure> {
    let [user] = session.text_args("user add command requires user name as its argument")?;
    let no_password = session.flags.bool("no-password");
    let (name, password) = match (session.flags.non_empty("new-user-password"), user.split_once(':')) {
        _ if no_password => (user.as_str(), String::new()),
        (Some(password), _) => (user.as_str(), password.to_owned()),
        (None, Some(("", _))) => return Err(Failure::bad_args("empty user name is not allowed")),
        (None, Some((name, password))) => (name, password.to_owned()),
        (None, None) => (user.as_str(), read_new_password(&session, &user)?),
    };
    let options = Some(authpb::UserAddOptions { no_password });
    let request = pb::AuthUserAddRequest { name: name.to_owned(), password, options, ..Default::default() };
    let (client, printer) = session.connect().await?;
    print(printer.confirmation(client.call(&request).await?.header, format!("User {name} created"))?)
}

pub(crate) async fn delete(mut session: Session) -> Result<(), Failure> {
    let [name] = session.text_args("user delete command requires user name as its argument")?;
    let (client, printer) = session.connect().await?;
    let line = format!("User {name} deleted");
    print(printer.confirmation(client.call(&pb::AuthUserDeleteRequest { name }).await?.header, line)?)
}

pub(crate) async fn get(mut session: Session) -> Result<(), Failure> {
    let [name] = session.text_args("user get command requires user name as its argument")?;
    let (client, printer) = session.connect().await?;
    let user = client.call(&pb::AuthUserGetRequest { name: name.clone() }).await?;
    if !session.flags.bool("detail") {
        return print(printer.user(&name, &user)?);
    }
    print(format!("User: {name}\n"))?;
    for role in user.roles {
        print("\n")?;
        let request = pb::AuthRoleGetRequest { role };
        print(printer.role(&request.role, &client.call(&request).await?)?)?;
    }
    Ok(())
}

pub(crate) async fn list(mut session: Session) -> Result<(), Failure> {
    let [] = session.text_args("user list command requires no arguments")?;
    let (client, printer) = session.connect().await?;
    print(printer.user_list(&client.call(&pb::AuthUserListRequest {}).await?)?)
}

pub(crate) async fn change_password(mut session: Session) -> Result<(), Failure> {
    let [name] = session.text_args("user passwd command requires user name as its argument")?;
    let password = read_new_password(&session, &name)?;
    let request = pb::AuthUserChangePasswordRequest { name, password, ..Default::default() };
    let (client, printer) = session.connect().await?;
    print(printer.confirmation(client.call(&request).await?.header, "Password updated")?)
}

pub(crate) async fn grant_role(mut session: Session) -> Result<(), Failure> {
    let [user, role] =
        session.text_args("user grant command requires user name and role name as its argument")?;
    let (client, printer) = session.connect().await?;
    let line = format!("Role {role} is granted to user {user}");
    let response = client.call(&pb::AuthUserGrantRoleRequest { user, role }).await?;
    print(printer.confirmation(response.header, line)?)
}

pub(crate) async fn revoke_role(mut session: Session) -> Result<(), Failure> {
    let [name, role] =
        session.text_args("user revoke-role requires user name and role name as its argument")?;
    let (client, printer) = session.connect().await?;
    let line = format!("Role {role} is revoked from user {name}");
    let response = client.call(&pb::AuthUserRevokeRoleRequest { name, role }).await?;
    print(printer.confirmation(response.header, line)?)
}

fn read_new_password(session: &Session, user: &str) -> Result<String, Failure> {
    // etcdctl makes a byte order mark part of the password, which the user then cannot type.
    let drop_mark = |line: &str| match line.strip_prefix(BYTE_ORDER_MARK) {
        Some(rest) if !session.is_etcdctl() => rest.to_owned(),
        _ => line.to_owned(),
    };
    if !session.flags.bool("interactive") {
        let line = terminal::read_password()?;
        return Ok(if session.is_etcdctl() { take_first_word(&line) } else { drop_mark(&line) });
    }
    let ask = |prompt: &str| terminal::ask_password(prompt).map(|line| drop_mark(&line));
    let password = ask(&format!("Password of {user}: "))?;
    if password.is_empty() {
        return Err(Failure::bad_args("empty password"));
    }
    if password != ask(&format!("Type password of {user} again for confirmation: "))? {
        return Err(Failure::bad_args("given passwords are different"));
    }
    Ok(password)
}

/// Returns what etcdctl takes of a line, and warns if that is not all of it.
fn take_first_word(line: &str) -> String {
    let mut words = line.split_whitespace();
    let first = words.next().unwrap_or_default();
    if words.next().is_some() {
        say(&log_line("warn", DROPPED_WORDS, &[]));
    }
    first.to_owned()
}
