//! `anabranch user`: lists users, sets their passwords and deletes them.

use std::path::{Path, PathBuf};

use anabranch_client::{Scram, Secret, printable};
use anabranch_wire::ErrorCode;
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use serde_json::json;

use crate::client::{Admin, Connection, ask_secret, read_text};
use crate::failure::{Failure, Outcome};
use crate::number::number;
use crate::output::{self, Format, Table};

const EXAMPLES: &str = "\
Examples:
  anabranch user list
  anabranch user set billing                          asks for the password
  anabranch user set billing --generate > password    generates one, and prints it
  anabranch user set billing --password-file /run/secrets/billing
  anabranch user delete billing";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, disable_help_subcommand = true)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) connection: Connection,
    #[command(subcommand)]
    command: UserCommand,
}

#[derive(Debug, Subcommand)]
enum UserCommand {
    /// List the users that have a password.
    #[command(visible_alias = "ls")]
    List,
    /// Create a user, or change its password.
    Set(SetArgs),
    /// Delete a user's password. Its ACLs and quotas stay.
    Delete(User),
}

#[derive(Debug, clap::Args)]
struct User {
    /// The user's name.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// Only SCRAM-SHA-256 or only SCRAM-SHA-512 [default: both].
    #[arg(long, value_name = "NAME", value_parser = mechanism)]
    mechanism: Option<Scram>,
}

#[derive(Debug, clap::Args)]
struct SetArgs {
    #[command(flatten)]
    user: User,
    /// Read the password from this file of one line; - is standard input.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Generate a random password, and print it.
    #[arg(long, conflicts_with = "password_file")]
    generate: bool,
    /// How often the password is hashed.
    #[arg(long, value_name = "N", default_value_t = 4_096, value_parser = number("a whole number of iterations", 4_096..=16_384u16))]
    iterations: u16,
}

fn mechanism(text: &str) -> Result<Scram, &'static str> {
    let found = Scram::ALL
        .into_iter()
        .find(|scram| scram.name().eq_ignore_ascii_case(text));
    found.ok_or("expected SCRAM-SHA-256 or SCRAM-SHA-512")
}

impl User {
    fn mechanisms(&self) -> Vec<Scram> {
        self.mechanism
            .map_or_else(|| Scram::ALL.to_vec(), |one| vec![one])
    }
}

pub(crate) fn run(args: &Args, format: Format) -> Outcome {
    let admin = Admin::connect(&args.connection)?;
    match &args.command {
        UserCommand::List => list(&admin, format),
        UserCommand::Set(what) => set(&admin, what, format),
        UserCommand::Delete(user) => delete(&admin, user, args.connection.mechanism()?, format),
    }
}

fn list(admin: &Admin, format: Format) -> Outcome {
    let name_of = |number: &i8| {
        let found = Scram::ALL.into_iter().find(|scram| *scram as i8 == *number);
        found.map_or("UNKNOWN", Scram::name)
    };
    let (mut table, mut rows) = (Table::new(&["USER", "MECHANISMS"]), Vec::new());
    for (user, mechanisms) in admin.users()? {
        let names: Vec<&str> = mechanisms.keys().map(name_of).collect();
        table.row(vec![printable(&user), names.join(" ")]);
        let credentials = mechanisms
            .iter()
            .map(|(number, count)| json!({"mechanism": name_of(number), "iterations": count}));
        rows.push(json!({"user": user, "credentials": Vec::from_iter(credentials)}));
    }
    match format {
        Format::Json => output::print_json(&rows),
        Format::Text => table.print(),
    }
}

fn set(admin: &Admin, args: &SetArgs, format: Format) -> Outcome {
    let (name, mechanisms) = (&args.user.name, args.user.mechanisms());
    let password = match &args.password_file {
        Some(path) => read_password(path)?,
        None if args.generate => random_password()?,
        None => ask_password(name)?,
    };
    for (done, scram) in mechanisms.iter().enumerate() {
        admin
            .set_credential(name, *scram, &password, args.iterations)
            .map_err(|failure| match done {
                0 => failure,
                _ => failure.hint(format!(
                    "the {} password was changed; run the command again",
                    mechanisms[0].name()
                )),
            })?;
    }
    let names: Vec<&str> = mechanisms.iter().map(|scram| scram.name()).collect();
    let text = format!(
        "set the password of user {} for {}",
        printable(name),
        names.join(" and ")
    );
    match format {
        Format::Json => {
            let generated = args.generate.then_some(&password.0);
            output::print_json(&json!({"user": name, "mechanisms": names, "password": generated}))?;
        }
        Format::Text if args.generate => {
            output::say(&text);
            output::print(&format!("{}\n", password.0))?;
        }
        Format::Text => output::print(&format!("{text}\n"))?,
    }
    if let Some(only) = args.user.mechanism {
        let users = admin.users().unwrap_or_default();
        if users
            .get(name)
            .is_some_and(|has| has.keys().any(|number| *number != only as i8))
        {
            output::say("note: the user's earlier password still works with the other mechanism");
        }
    }
    Ok(())
}

fn read_password(path: &Path) -> Outcome<Secret> {
    let name = path.display().to_string();
    let text = match name.as_str() {
        "-" => read_text(Ok(std::io::stdin()), "standard input")?,
        _ => read_text(std::fs::File::open(path), &name)?,
    };
    checked(text.trim_end_matches(['\r', '\n']))
}

fn checked(password: &str) -> Outcome<Secret> {
    // A properties file cannot hold such a password.
    if password.is_empty() || password.contains(char::is_control) || password.trim() != password {
        return Err(Failure::usage(
            "the password must be one line that is not empty, without control characters or spaces at its ends",
        ));
    }
    Ok(Secret(password.to_owned()))
}

fn random_password() -> Outcome<Secret> {
    let mut random = [0; 16];
    getrandom::fill(&mut random)
        .map_err(|error| Failure::failed(format!("no random bytes for the password: {error}")))?;
    Ok(Secret(format!("{:032x}", u128::from_be_bytes(random))))
}

fn ask_password(user: &str) -> Outcome<Secret> {
    let password = ask_secret(&format!("new password of {}: ", printable(user)))?.ok_or_else(|| {
        Failure::usage("no password was given")
            .hint("type it at a terminal, or use --password-file FILE or --generate")
    })?;
    if ask_secret("again: ")?.as_ref() != Some(&password) {
        return Err(Failure::usage("the two passwords differ"));
    }
    checked(&password.0)
}

/// `own` is the mechanism of this command's login. It goes last: deleting it may end the connection.
fn delete(admin: &Admin, user: &User, own: Option<&str>, format: Format) -> Outcome {
    let (name, mut mechanisms, mut deleted) = (&user.name, user.mechanisms(), Vec::new());
    mechanisms.sort_by_key(|scram| Some(scram.name()) == own);
    for scram in mechanisms {
        match admin.delete_credential(name, scram)? {
            Ok(()) => deleted.push(scram.name()),
            Err(error) if error.is(ErrorCode::ResourceNotFound) => {}
            Err(error) => {
                return Err(error.failure(&format!("delete the {} password of user {name:?}", scram.name())));
            }
        }
    }
    if deleted.is_empty() {
        let with = user
            .mechanism
            .map(|scram| format!(" with {}", scram.name()))
            .unwrap_or_default();
        return Err(Failure::not_found(format!("there is no user {name:?}{with}"))
            .hint("`anabranch user list` shows all users"));
    }
    match format {
        Format::Json => output::print_json(&json!({"user": name, "mechanisms": deleted})),
        Format::Text => output::print(&format!(
            "deleted the password of user {} for {}\n",
            printable(name),
            deleted.join(" and ")
        )),
    }
}
