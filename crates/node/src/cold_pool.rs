//! A thread pool for reads that wait for the bucket. In Node's pool they would block local reads, and the DNS
//! lookups that their own requests need.

use std::collections::VecDeque;
use std::time::Duration;

use napi::Result;
use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::work::{Job, spawn};

const THREADS_MAX: usize = 64;
/// A thread ends when it has had no job for this long.
const IDLE: Duration = Duration::from_secs(1);

struct Pool {
    jobs: VecDeque<Job>,
    threads: usize,
    idle: usize,
}

static POOL: Mutex<Pool> = Mutex::new(Pool { jobs: VecDeque::new(), threads: 0, idle: 0 });
static HAS_JOB: Condvar = Condvar::new();

pub fn run(job: Job) -> Result<()> {
    let mut pool = POOL.lock();
    if pool.jobs.len() >= pool.idle && pool.threads < THREADS_MAX {
        match spawn("tetralog-cold", Box::new(work)) {
            Ok(()) => pool.threads += 1,
            Err(error) if pool.threads == 0 => return Err(error),
            Err(_) => {}
        }
    }
    pool.jobs.push_back(job);
    HAS_JOB.notify_one();
    Ok(())
}

fn work() {
    let mut pool = POOL.lock();
    loop {
        pool.idle += 1;
        HAS_JOB.wait_while_for(&mut pool, |pool| pool.jobs.is_empty(), IDLE);
        pool.idle -= 1;
        let Some(job) = pool.jobs.pop_front() else { break };
        MutexGuard::unlocked(&mut pool, job);
    }
    pool.threads -= 1;
}
