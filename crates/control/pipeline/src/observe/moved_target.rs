//! Checks that a copy's new address has its data, before `--in-place` is offered for it.
//!
//! With `--in-place`, the stored sink starts at the new address before any other check, and under its stored
//! rules. If that is another database, the sink would fill or overwrite it with rows that the file may hide.
//! A database to which the copy has moved is recognized by the sink's checkpoint.

use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::text::safe;

use super::checks::Checks;
use super::copy::TargetLogin;
use crate::file::MASK;
use crate::model::pipeline::Kind;
use crate::plan::fixed_settings::RENAME_TARGET;
use crate::plan::shape::settings::stored_shape;
use crate::plan::wanted::WantedDestination;

/// The result of looking for the sink's checkpoint at the new address.
enum Checkpoint {
    Present,
    Absent,
    /// This kind of target cannot tell.
    Unknown,
}

impl Checks<'_> {
    /// Returns `refusal`, without its offer to follow a copy's target if that would be unsafe.
    pub(crate) async fn review_move(&self, mut refusal: CommandError) -> CommandError {
        let moved = refusal.details.in_place.as_ref().and_then(|change| {
            let mut all = self.wanted.destinations.iter();
            all.find(|it| it.kind == Kind::Copy && it.part.name == change.connector)
        });
        let Some(destination) = moved else { return refusal };

        let obstacle = match self.find_checkpoint(destination).await {
            Ok(Checkpoint::Absent) => {
                "it lacks the copy's checkpoint, so the copy has not moved there".to_owned()
            }
            Ok(Checkpoint::Unknown) if self.changes_rules(destination) => {
                "if it has moved with its data, apply the address before the new rules".to_owned()
            }
            Ok(Checkpoint::Present | Checkpoint::Unknown) => return refusal,
            Err(error) => format!("a move is followed only once it can be read: {}", error.what),
        };
        refusal.details.in_place = None;
        refusal.remedy(safe(format!("{RENAME_TARGET}; {obstacle}")))
    }

    async fn find_checkpoint(
        &self,
        destination: &WantedDestination<'_>,
    ) -> Result<Checkpoint, CommandError> {
        let WantedDestination { url, part, .. } = destination;
        let kind = self.context.kinds.target(url)?;
        // The URL is parsed twice, because only a parsed target knows its password's setting. This
        // first parse uses `()`, the operator that has no secrets.
        let password_key = kind.target(url, &())?.password_key();

        // The stored password must not be sent to another address, so only the file's is used.
        // In a file, `MASK` stands for the stored one.
        let mut given = part.keys.clone();
        given.retain(|key, value| Some(key.as_str()) == password_key && !value.contains(MASK));
        let resolved = self.resolve(&given)?;
        let login = TargetLogin {
            operator: self.context.api.operator(),
            password: password_key.and_then(|key| resolved.get(key)),
        };

        let mut target = kind.target(url, &login)?;
        Ok(match target.has_checkpoint(&login, &part.name).await? {
            Some(true) => Checkpoint::Present,
            Some(false) => Checkpoint::Absent,
            None => Checkpoint::Unknown,
        })
    }

    /// Returns true if the file's rules, such as masks and conditions, differ from the sink's.
    fn changes_rules(&self, destination: &WantedDestination<'_>) -> bool {
        // Stored rules also list the names that a plan has reviewed. A file has no such list, so
        // `with_reviewed(None)` removes it before the comparison.
        let written = stored_shape(&destination.part.keys).with_reviewed(None);
        // A stream can have the same name as a sink.
        let is_stream = false;
        let sink = self.pipeline.member(&destination.part.name, is_stream);
        sink.is_some_and(|it| stored_shape(&it.stored.config).with_reviewed(None) != written)
    }
}
