use super::*;
use crate::direct::{note_absence, take};

/// The way in which a sink treats its offer.
#[derive(Clone, Copy)]
enum Conduct {
    Copies,
    DeclinesAtOnce,
    DeclinesAfterABatch,
    FailsAfterABatch,
    Stalls,
}

/// Plays a sink, and returns the number of batches that it has received.
async fn play(offer: Offer, conduct: Conduct) -> usize {
    if matches!(conduct, Conduct::DeclinesAtOnce) {
        offer.answer.send(Answer::Declined("has rows".to_owned())).unwrap();
        return 0;
    }

    let (rows, mut queue) = mpsc::channel(1);
    let (reply, outcome) = oneshot::channel();
    let request = Request { columns: Vec::new(), is_binary: false, rows, outcome };
    offer.answer.send(Answer::Accepted(request)).unwrap();

    let mut batches = 0;
    let result = loop {
        match (queue.recv().await, conduct) {
            (None, _) => break Err("interrupted".to_owned()),
            (Some(Rows::End(_)), _) => break Ok(()),
            (_, Conduct::DeclinesAfterABatch) => break Err("bad value".to_owned()),
            (_, Conduct::FailsAfterABatch) => return 1,
            (_, Conduct::Stalls) => std::future::pending().await,
            _ => batches += 1,
        }
    };
    drop(queue);
    let _ = reply.send(result);
    batches
}

/// Offers ten batches to a sink `a` that copies them, and a sink `b`. Returns the outcome, and the
/// number of batches that `a` has received.
async fn copy(sinks: &mut DirectSinks, conduct: Conduct) -> (DirectOutcome, usize) {
    let invitation = invite(sinks);
    serve(sinks, invitation, conduct).await
}

fn invite(sinks: &DirectSinks) -> Invitation {
    sinks.invite(vec![Column::of_cells("id")], 1)
}

async fn serve(
    sinks: &mut DirectSinks,
    invitation: Invitation,
    conduct: Conduct,
) -> (DirectOutcome, usize) {
    let healthy = tokio::spawn(play(take("a", &invitation.id()).unwrap(), Conduct::Copies));
    if let Some(offer) = take("b", &invitation.id()) {
        tokio::spawn(play(offer, conduct));
    }

    let (demand, fanout) = invitation.gather().await;
    let read = async {
        let Some(Demand { rows, .. }) = demand else { return };
        for _ in 0..10 {
            let _ = rows.send(Rows::Batch("1\t\n".into())).await;
        }
        let _ = rows.send(Rows::End(10)).await;
    };
    let ((), report) = tokio::join!(read, fanout.run());
    (sinks.conclude(report), healthy.await.unwrap())
}

fn finished(missed: &[&str]) -> (DirectOutcome, usize) {
    let missed = missed.iter().map(|sink| (*sink).to_owned()).collect();
    (DirectOutcome::Finished { is_read: true, missed }, 10)
}

#[tokio::test(start_paused = true)]
async fn a_sink_that_fails_misses_one_table() {
    let mut sinks = DirectSinks::new("a, b").unwrap();
    assert_eq!(copy(&mut sinks, Conduct::FailsAfterABatch).await, finished(&["b"]));
    assert_eq!(copy(&mut sinks, Conduct::Copies).await, finished(&[]));
}

#[tokio::test(start_paused = true)]
async fn a_sink_that_stalls_delays_the_others_once() {
    let mut sinks = DirectSinks::new("a,b").unwrap();
    let began = Instant::now();
    assert_eq!(copy(&mut sinks, Conduct::Stalls).await, finished(&["b"]));
    assert_eq!(copy(&mut sinks, Conduct::Copies).await, finished(&["b"]));
    assert_eq!(began.elapsed(), SINK_TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn a_sink_that_stalls_does_not_delay_a_table_that_is_already_offered() {
    let mut sinks = DirectSinks::new("a,b").unwrap();
    let next = invite(&sinks);
    assert_eq!(copy(&mut sinks, Conduct::Stalls).await, finished(&["b"]));

    let began = Instant::now();
    let next = sinks.renew(next);
    assert_eq!(serve(&mut sinks, next, Conduct::Stalls).await, finished(&["b"]));
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_sink_that_waits_for_baselines_is_not_awaited() {
    let mut sinks = DirectSinks::new("absent").unwrap();
    let invitation = invite(&sinks);
    note_absence("absent");

    let began = Instant::now();
    let (_, fanout) = invitation.gather().await;
    assert_eq!(began.elapsed(), PROGRESS_CHECK);
    assert_eq!(sinks.conclude(fanout.run().await), DirectOutcome::Unanswered);
}

#[test]
fn the_time_on_an_earlier_table_does_not_count_as_silence() {
    let sinks = DirectSinks::new("busy").unwrap();
    let next = invite(&sinks);
    std::thread::sleep(Duration::from_millis(20));

    let earlier_table_end = std::time::Instant::now();
    let next = sinks.renew(next);
    let (ticket, _) = &next.pending[0];
    assert!(ticket.idle_time() <= earlier_table_end.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_sink_that_declines_ends_the_read() {
    let mut sinks = DirectSinks::new("a,b").unwrap();
    let declined = |reason: &str| DirectOutcome::Declined(reason.to_owned());
    assert_eq!(copy(&mut sinks, Conduct::DeclinesAtOnce).await, (declined("has rows"), 0));

    let (outcome, batches) = copy(&mut sinks, Conduct::DeclinesAfterABatch).await;
    assert_eq!(outcome, declined("bad value"));
    assert!(batches < 10, "{batches}");
}

#[test]
fn only_a_single_sink_is_offered_copy_data() {
    let column = Column { declared: "integer".to_owned(), ..Column::of_cells("id") };
    for (setting, expected) in [("a", true), ("a,a", true), ("a,b", false)] {
        let invitation = DirectSinks::new(setting).unwrap().invite(vec![column.clone()], 1);
        let offer = take("a", &invitation.id()).unwrap();
        assert_eq!(offer.columns[0].has_copy_data(), expected, "{setting}");
    }
}
