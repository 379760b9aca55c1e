//! Checks that the argument parser accepts the commands that remedies print.

use clap::CommandFactory as _;
use highwater_connector::remedy::{Action, OffsetEdit};
use highwater_connector::text::show_row_data;

use crate::cli::args::Cli;

#[test]
fn every_action_is_accepted() {
    let fields = OffsetEdit::default().partition("table", "t").set("lsn", "0/9").remove("state");
    for action in [
        Action::Restart,
        Action::Resume,
        Action::Stop,
        Action::Show,
        Action::Update,
        Action::set_all(&[("a.b", "-1"), ("c.d", "all")]),
        Action::Unset("a.b".to_owned()),
        Action::Delete { drops_slot: true },
        Action::Skip { row: "9c1f0a7be2d45a60".to_owned(), reason: "large".to_owned() },
        Action::snapshot("public.orders"),
        OffsetEdit::start_over().action(),
        OffsetEdit::resume_at_scn(7).allow_skip().because("lost"),
        OffsetEdit::resume_at_scn(7).forget("1.2.3").because("released"),
        fields.allow_skip().because("lost"),
        Action::DeleteOffsets,
        Action::set_topic("shop", "max.message.bytes", 2_000_000),
        Action::DeadLetters,
        Action::Attempts,
        Action::Doctor,
    ] {
        let command = show_row_data(&action.of("shop"));
        if let Err(error) = Cli::command().try_get_matches_from(command.split(' ')) {
            panic!("{command}: {error}");
        }
    }
}
