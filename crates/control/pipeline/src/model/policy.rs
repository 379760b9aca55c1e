//! The intended differences between a pipeline file and a command (rule U10).

/// Everything in which the planner treats two entry points differently.
///
/// They also choose different names: a file has `PIPELINE-DESTINATION`, and the commands have those
/// of `membership`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct EntryPolicy {
    /// Whether the leader runs the plan after consent, and stores its progress. A command runs it in
    /// its own process and with its own grants, and stores no record.
    pub(crate) is_recorded: bool,
    /// Whether existing parts are resumed, although an operator has paused or stopped them.
    pub(crate) resumes_parts: bool,
    /// Whether a webhook gets a test request before its start.
    pub(crate) tests_webhooks: bool,
    /// Whether a first copy bypasses the trail by default, where that is possible.
    pub(crate) copies_directly: bool,
}

impl EntryPolicy {
    /// The policy of files and of the console. The guided start also tests its webhook.
    pub(crate) const FILE: Self = Self {
        is_recorded: true,
        resumes_parts: false,
        tests_webhooks: false,
        copies_directly: true,
    };

    /// The policy of `capture`, `replicate` and `cutover --reverse`.
    pub(crate) const COMMAND: Self = Self {
        is_recorded: false,
        resumes_parts: true,
        tests_webhooks: true,
        copies_directly: false,
    };
}
