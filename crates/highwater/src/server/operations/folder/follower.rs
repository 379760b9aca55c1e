//! Reports the files that nobody applies, because this server is not the leader and the leader lacks them.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::path::PathBuf;
use std::time::Duration;

use highwater_connector::{Finding, advice};
use highwater_pipeline::file::{MISTAKE, PipelineSpec};
use highwater_pipeline::{is_last_applied, pipelines_of_file};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::url_flag;
use highwater_pipeline_traits::text::shell_word;
use highwater_worker::{FileProblem, files_of_leader, member_id, share_files};
use tokio::time::Instant;

use super::{Caller, FileAttempt, FollowedFile, LocalApi, pipeline_files, unapplied};

const INTERVAL: Duration = Duration::from_secs(2);

/// The time that the leader gets to find and report the same file before it counts as missing.
const GRACE: Duration = Duration::from_secs(8);

/// The comparison of this server's folder with the leader's.
#[derive(Default)]
pub(super) struct FollowerCheck {
    checked: Option<Instant>,
    /// The time since which the leader has lacked each file.
    lacking: BTreeMap<PathBuf, Instant>,
    problems: Vec<FileProblem>,
}

impl FollowerCheck {
    pub(super) async fn findings(
        &mut self,
        caller: &Caller,
        attempts: &BTreeMap<PathBuf, FileAttempt>,
    ) -> Vec<Finding> {
        let worker = &caller.operations.worker;
        if let Some(server) = member_id(worker)
            && self.checked.is_none_or(|at| at.elapsed() >= INTERVAL)
        {
            let files =
                pipeline_files(worker, worker.followed_files().unwrap_or_default(), attempts);
            self.check(caller, server, files).await;
            self.checked = Some(Instant::now());
        }

        self.problems.iter().cloned().map(unapplied).collect()
    }

    async fn check(
        &mut self,
        caller: &Caller,
        server: &str,
        mut files: BTreeMap<PathBuf, FollowedFile>,
    ) {
        let worker = &caller.operations.worker;
        let own_fingerprints: BTreeSet<_> = files.values().map(fingerprint).collect();
        let leader_fingerprints = files_of_leader(worker).unwrap_or_default();
        files
            .retain(|_, file| !worker.leads() && !leader_fingerprints.contains(&fingerprint(file)));

        self.lacking.retain(|path, _| files.contains_key(path));
        self.problems.clear();
        let mut by_pipeline = BTreeMap::new();

        for (path, file) in files {
            let shown = path.display().to_string();
            if self.lacking.entry(path).or_insert_with(Instant::now).elapsed() < GRACE {
                continue;
            }

            let Err(CommandError { code, what, remedy, .. }) =
                require_applied(caller, &shown, &file).await
            else {
                continue;
            };
            let problem =
                FileProblem::new(shown.clone(), code, format!("on {server}: {what}"), &remedy);

            for name in
                pipelines_of_file(&worker.pipeline_records(), &shown).into_iter().chain(file.name)
            {
                by_pipeline.insert(name, problem.clone());
            }
            self.problems.push(problem);
        }
        share_files(worker, own_fingerprints, by_pipeline);
    }
}

/// Tells the versions of a file apart. It is too short to confirm the guess of a password in the file.
fn fingerprint(file: &FollowedFile) -> String {
    let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(&file.text);
    format!("{} {:04x}", file.name.as_deref().unwrap_or_default(), hash & 0xffff)
}

/// Fails unless this version of the file is the one that was last applied.
///
/// Does not log in to a database, because the attempts of several servers could lock an account.
async fn require_applied(
    caller: &Caller,
    path: &str,
    file: &FollowedFile,
) -> Result<(), CommandError> {
    if let Some((what, remedy)) = &file.obstacle {
        return Err(CommandError::unchanged(Exit::Usage, MISTAKE, what).remedy(*remedy));
    }

    let spec = PipelineSpec::read(&file.text, path)?;
    if caller.with_context(&(), async |context| is_last_applied(context, &spec)).await? {
        return Ok(());
    }

    let what = "only the leader applies files, and it does not have this version";
    Err(CommandError::unchanged(Exit::Refused, MISTAKE, what).remedy(advice!(
        "give every server the same file; or, <command>highwater pipeline apply {}{}</command>",
        shell_word(path),
        url_flag(&LocalApi { caller, operator: &() })
    )))
}
