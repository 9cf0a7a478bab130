//! Tests that every job gets a thread, whatever the other jobs and their callers do.

use std::sync::{Barrier, mpsc};

use super::*;

fn push_short(io_pool: &IoPool, job: impl FnOnce() + Send + 'static) {
    assert!(io_pool.enqueue(QueuedJob::Once(Box::new(job)), JobLength::Short));
}

#[test]
fn pools_are_sized_from_the_machine_unless_configured() {
    let sizes = [(1, 2), (1, 64), (4, 64), (16, 64)].map(|(dirs, cpus)| size_for(None, dirs, cpus));
    assert_eq!(sizes, [8, 64, 16, 8]);
    assert_eq!([1, 5, 1 << 20].map(|threads| size_for(Some(threads), 4, 64)), [1, 5, 256]);
}

#[test]
fn blocked_jobs_get_a_thread_each_after_every_resize() {
    let io_pool = IoPool::start("test", 2, 1).unwrap();
    for threads in [2, 7, 1, 4].repeat(50) {
        io_pool.resize(threads).unwrap();
        let barrier = Arc::new(Barrier::new(threads + 1));
        for barrier in std::iter::repeat_n(Arc::clone(&barrier), threads) {
            assert!(io_pool.push(Box::new(move || _ = barrier.wait())));
        }
        barrier.wait();
    }
    io_pool.close();
    io_pool.join();
    assert_eq!(io_pool.queue.lock().running_threads, 0);
}

#[test]
fn a_thread_survives_a_panicking_job() {
    let io_pool = IoPool::start("test", 1, 1).unwrap();
    assert!(io_pool.push(Box::new(|| panic!("as meant"))));
    let (done, wait) = mpsc::channel();
    assert!(io_pool.push(Box::new(move || done.send(()).unwrap())));
    wait.recv().unwrap();
    io_pool.close();
    io_pool.join();
}

#[test]
fn short_jobs_that_block_get_a_thread_each() {
    let io_pool = IoPool::start("test", 2, 1).unwrap();
    for (round, threads) in [2, 2, 7, 7, 7, 1, 4].repeat(50).into_iter().enumerate() {
        io_pool.resize(threads).unwrap();
        let barrier = Arc::new(Barrier::new(threads + 1));
        for barrier in std::iter::repeat_n(Arc::clone(&barrier), threads) {
            // Quick jobs in between make the pool expect that the next one is quick too.
            (0..round % 5).for_each(|_| push_short(&io_pool, || {}));
            push_short(&io_pool, move || _ = barrier.wait());
        }
        barrier.wait();
    }
    io_pool.close();
    io_pool.join();
    assert_eq!(io_pool.queue.lock().running_threads, 0);
}

#[tokio::test]
async fn the_short_jobs_of_ready_tasks_share_one_wake_up() {
    let io_pool = Arc::new(IoPool::start("test", 2, 1).unwrap());
    while !io_pool.queue.lock().is_at_rest() {
        std::thread::yield_now();
    }
    let tasks: Vec<_> = std::iter::repeat_n(Arc::clone(&io_pool), 10)
        .map(|io_pool| {
            tokio::spawn(async move {
                let (done, wait) = tokio::sync::oneshot::channel();
                push_short(&io_pool, move || done.send(()).unwrap());
                assert!(io_pool.queue.lock().is_at_rest());
                let waiting = io_pool.queue.lock().backlog.len();
                wait.await.unwrap();
                waiting
            })
        })
        .collect();
    for (index, task) in tasks.into_iter().enumerate() {
        assert_eq!(task.await.unwrap(), index + 1);
    }
}

#[test]
fn a_short_job_runs_although_its_runtime_stops_first() {
    let io_pool = IoPool::start("test", 1, 1).unwrap();
    for _ in 0..20 {
        let (done, wait) = mpsc::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async { push_short(&io_pool, move || done.send(()).unwrap()) });
        drop(runtime);
        wait.recv().unwrap();
        assert_eq!(io_pool.queue.lock().deferring, []);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_short_job_runs_although_its_worker_always_has_a_ready_task() {
    let io_pool = IoPool::start("test", 1, 1).unwrap();
    let busy = tokio::spawn(std::future::poll_fn(|context| {
        context.waker().wake_by_ref();
        std::task::Poll::<()>::Pending
    }));
    let pushing = tokio::spawn(async move {
        for round in 0..20 {
            let (done, wait) = tokio::sync::oneshot::channel();
            push_short(&io_pool, move || done.send(round).unwrap());
            assert_eq!(wait.await, Ok(round));
        }
    });
    pushing.await.unwrap();
    busy.abort();
}

#[tokio::test]
async fn a_blocked_worker_does_not_delay_the_jobs_of_other_threads() {
    let io_pool = IoPool::start("test", 1, 1).unwrap();
    push_short(&io_pool, || {});
    for round in 0..20 {
        let (done, wait) = mpsc::channel();
        std::thread::scope(|scope| {
            scope.spawn(|| push_short(&io_pool, move || done.send(round).unwrap()));
        });
        assert_eq!(wait.recv(), Ok(round));
    }
}
