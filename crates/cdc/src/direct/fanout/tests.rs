use super::*;
use crate::direct::take;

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
    let invitation = sinks.invite(vec![Column::of_cells("id")], 1);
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
