//! Lets the command `tetralog` detect that its standard output was closed.

use napi_derive::napi;

/// Whether the reader of the standard output has gone. Node.js itself notices that only when it writes.
#[napi(catch_unwind)]
pub fn output_is_closed() -> bool {
    is_closed()
}

#[cfg(unix)]
fn is_closed() -> bool {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};

    let output = std::io::stdout();
    let mut polled = [PollFd::new(&output, PollFlags::empty())];
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    let closed = PollFlags::ERR | PollFlags::HUP;
    poll(&mut polled, Some(&at_once)).is_ok()
        && polled.iter().any(|output| output.revents().intersects(closed))
}

#[cfg(not(unix))]
fn is_closed() -> bool {
    false
}
