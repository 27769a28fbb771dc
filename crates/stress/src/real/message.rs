//! The protocol in which a child process reports its progress to its parent, one line at a time.

use std::io::Write;

use crate::promise::Promise;

/// A report from the child process.
#[derive(Debug, Clone)]
pub enum Message {
    /// The process may be submitting the appends below this number.
    Submitting(u64),
    /// The process got a promise.
    Promised(Promise),
    /// The process cannot continue.
    Failed(String),
}

impl Message {
    /// Writes the line. Ends the process if nobody reads the lines any more.
    pub fn send(&self) {
        let Some(text) = self.encode() else { return };
        let mut out = std::io::stdout().lock();
        if out.write_all(text.as_bytes()).and_then(|()| out.flush()).is_err() {
            std::process::exit(1);
        }
    }

    /// The line as text. `None` if it is not reported.
    pub fn encode(&self) -> Option<String> {
        let text = match self {
            Self::Submitting(number) => format!("submitting {number}\n"),
            Self::Promised(Promise::Acknowledged { append, position, durable }) => {
                format!("acknowledged {append} {position} {}\n", u8::from(*durable))
            }
            Self::Promised(Promise::Synced) => "synced\n".to_owned(),
            Self::Promised(Promise::SyncedBelow(position)) => format!("below {position}\n"),
            Self::Promised(Promise::Reached { entity, version }) => {
                format!("reached {version} {entity}\n")
            }
            Self::Promised(Promise::KeptAside(bytes)) => format!("aside {bytes}\n"),
            Self::Promised(Promise::Settled { .. } | Promise::Set { .. }) => return None,
            Self::Failed(message) => format!("failed {}\n", message.replace('\n', " ")),
        };
        Some(text)
    }

    /// Reads a line.
    pub fn decode(text: &str) -> Option<Self> {
        let (what, rest) = text.split_once(' ').unwrap_or((text, ""));
        let mut words = rest.split(' ');
        let mut number = || words.next()?.parse().ok();
        let promise = match what {
            "submitting" => return Some(Self::Submitting(number()?)),
            "failed" => return Some(Self::Failed(rest.to_owned())),
            "acknowledged" => Promise::Acknowledged {
                append: number()?,
                position: number()?,
                durable: number()? == 1,
            },
            "synced" => Promise::Synced,
            "below" => Promise::SyncedBelow(number()?),
            "reached" => {
                let (version, entity) = rest.split_once(' ')?;
                Promise::Reached { entity: entity.to_owned(), version: version.parse().ok()? }
            }
            "aside" => Promise::KeptAside(number()?),
            _ => return None,
        };
        Some(Self::Promised(promise))
    }
}
