//! The APIs of Apache Kafka 4.4 that the broker does not implement, and the formats of their error
//! responses.

use super::layout::Step::{
    self, Array, Before, Code, Echo, EchoString, EmptyArray, EmptyString, Entry, ForEach,
    ForEachValue, Literal, Message, NullString, Since, Skip, SkipString, Zero,
};

/// A Kafka API that the broker does not implement, with the format of its error response.
pub(super) struct Api {
    pub(super) key: i16,
    pub(super) name: &'static str,
    /// The newest version of the API whose wire format is known.
    pub(super) newest: i16,
    /// The first version with compact lengths and tagged fields (KIP-482).
    pub(super) flexible_from: i16,
    pub(super) error: Error,
    pub(super) steps: &'static [Step],
}

/// A Kafka error code with its name and message.
pub(super) struct Error {
    pub(super) code: i16,
    pub(super) name: &'static str,
    pub(super) message: &'static str,
}

/// The error for ACL requests. Kafka returns the same code when it has no authorizer.
const NO_ACLS: Error = Error {
    code: 54,
    name: "SECURITY_DISABLED",
    message: "Highwater has no ACLs; manage permissions with `highwater user`",
};
/// The error for delegation token requests. Kafka returns the same code when delegation tokens are
/// disabled. The message is empty, because the responses have no message field.
const NO_TOKENS: Error = Error { code: 61, name: "DELEGATION_TOKEN_AUTH_DISABLED", message: "" };
/// The general error for an unsupported API. Kafka returns the same code for a disabled feature.
const NO_API: Error =
    Error { code: 35, name: "UNSUPPORTED_VERSION", message: "Highwater does not support this API" };
const NO_SCRAM: Error =
    Error { message: "Highwater manages passwords with `highwater user`", ..NO_API };

/// Writes a throttle time of 0 ms.
const THROTTLE: Step = Zero(4);
const NULL_STRUCT: Step = Literal(&[0xff]);
/// Writes the value of an authorized-operations field that means "not computed" (`i32::MIN`).
const NO_OPERATIONS: Step = Literal(&[0x80, 0, 0, 0]);
/// The step that skips an ACL or an ACL filter in a request. `Since(0, …)` only groups steps.
const ACL: Step =
    Since(0, &[Skip(1), SkipString, Since(1, &[Skip(1)]), SkipString, SkipString, Skip(2)]);

const PLAIN: &[Step] = &[THROTTLE, Code, Message];
const WITH_ARRAY: &[Step] = &[THROTTLE, Code, Message, EmptyArray];
const CODE_AND_ARRAY: &[Step] = &[THROTTLE, Code, EmptyArray];
const HEARTBEAT: &[Step] = &[THROTTLE, Code, Message, NullString, Zero(8), NULL_STRUCT];

/// Builds a step that writes one response entry for each structure in an array of the request.
macro_rules! each {
    ($($step:expr),*) => { Array(&[ForEach(&[Entry(&[$($step),*])])]) };
}

/// Builds a step that writes one response entry for each plain value in an array of the request.
macro_rules! each_value {
    ($($step:expr),*) => { Array(&[ForEachValue(&[Entry(&[$($step),*])])]) };
}

/// Builds the steps for the error response to a share group state request, such as
/// `ReadShareGroupState`. The response repeats the error for each requested partition.
macro_rules! share_state {
    ($($step:expr),*) => { &[SkipString, each![Echo(16), each![Echo(4), Code, Message $(, $step)*]]] };
}

/// The step that writes the first fields of a group description: error code, error message, group
/// id, state and two epochs.
const GROUP: Step = Since(0, &[Code, Message, EchoString, EmptyString, Zero(8)]);
const GROUPS: &[Step] = &[THROTTLE, each_value![GROUP, EmptyString, EmptyArray, NO_OPERATIONS]];

const fn api(
    key: i16,
    name: &'static str,
    newest: i16,
    flexible_from: i16,
    error: Error,
    steps: &'static [Step],
) -> Api {
    Api { key, name, newest, flexible_from, error, steps }
}

/// The unsupported APIs that get an error response. Each row gives the API key, name, newest
/// version, first flexible version, error and response format.
#[rustfmt::skip]
pub(super) const APIS: &[Api] = &[
    api(29, "DescribeAcls", 3, 2, NO_ACLS, WITH_ARRAY),
    api(30, "CreateAcls", 3, 2, NO_ACLS, &[THROTTLE, each![ACL, Code, Message]]),
    api(31, "DeleteAcls", 3, 2, NO_ACLS, &[THROTTLE, each![ACL, Code, Message, EmptyArray]]),
    api(34, "AlterReplicaLogDirs", 2, 2, NO_API, &[
        THROTTLE,
        Array(&[ForEach(&[SkipString, ForEach(&[Entry(&[EchoString, each_value![Echo(4), Code]])])])]),
    ]),
    api(38, "CreateDelegationToken", 3, 2, NO_TOKENS, &[
        Code, EmptyString, EmptyString, Since(3, &[EmptyString, EmptyString]), Zero(24), EmptyString,
        EmptyArray, THROTTLE,
    ]),
    api(39, "RenewDelegationToken", 2, 2, NO_TOKENS, &[Code, Zero(8), THROTTLE]),
    api(40, "ExpireDelegationToken", 2, 2, NO_TOKENS, &[Code, Zero(8), THROTTLE]),
    api(41, "DescribeDelegationToken", 3, 2, NO_TOKENS, &[Code, EmptyArray, THROTTLE]),
    api(43, "ElectLeaders", 2, 2, NO_API, &[
        THROTTLE, Since(1, &[Skip(1), Code]), each![EchoString, each_value![Echo(4), Code, Message]],
    ]),
    api(45, "AlterPartitionReassignments", 1, 0, NO_API, &[
        THROTTLE, Since(1, &[Zero(1)]), Code, Message, EmptyArray,
    ]),
    api(48, "DescribeClientQuotas", 1, 1, NO_API, WITH_ARRAY),
    api(49, "AlterClientQuotas", 1, 1, NO_API, &[
        THROTTLE,
        each![Code, Message, each![EchoString, EchoString], ForEach(&[SkipString, Skip(9)])],
    ]),
    api(50, "DescribeUserScramCredentials", 0, 0, NO_SCRAM, WITH_ARRAY),
    api(51, "AlterUserScramCredentials", 0, 0, NO_SCRAM, &[
        THROTTLE,
        Array(&[
            ForEach(&[Entry(&[EchoString, Code, Message]), Skip(1)]),
            ForEach(&[Entry(&[EchoString, Code, Message]), Skip(5), SkipString, SkipString]),
        ]),
    ]),
    api(52, "Vote", 2, 0, NO_API, &[Code, EmptyArray]),
    api(53, "BeginQuorumEpoch", 1, 1, NO_API, &[Code, EmptyArray]),
    api(54, "EndQuorumEpoch", 1, 1, NO_API, &[Code, EmptyArray]),
    api(55, "DescribeQuorum", 2, 0, NO_API, &[Code, Since(2, &[Message, EmptyArray]), EmptyArray]),
    api(56, "AlterPartition", 3, 0, NO_API, CODE_AND_ARRAY),
    api(57, "UpdateFeatures", 2, 0, NO_API, &[THROTTLE, Code, Message, Before(2, &[EmptyArray])]),
    api(58, "Envelope", 0, 0, NO_API, &[EmptyArray, Code]),
    api(59, "FetchSnapshot", 1, 0, NO_API, CODE_AND_ARRAY),
    api(62, "BrokerRegistration", 4, 0, NO_API, &[THROTTLE, Code, Zero(8)]),
    api(63, "BrokerHeartbeat", 2, 0, NO_API, &[THROTTLE, Code, Zero(3)]),
    api(64, "UnregisterBroker", 0, 0, NO_API, PLAIN),
    api(67, "AllocateProducerIds", 0, 0, NO_API, &[THROTTLE, Code, Zero(12)]),
    api(68, "ConsumerGroupHeartbeat", 1, 0, NO_API, HEARTBEAT),
    api(69, "ConsumerGroupDescribe", 1, 0, NO_API, GROUPS),
    api(70, "ControllerRegistration", 0, 0, NO_API, PLAIN),
    api(71, "GetTelemetrySubscriptions", 0, 0, NO_API, &[
        THROTTLE, Code, Zero(20), EmptyArray, Zero(9), EmptyArray,
    ]),
    api(72, "PushTelemetry", 0, 0, NO_API, &[THROTTLE, Code]),
    api(73, "AssignReplicasToDirs", 0, 0, NO_API, CODE_AND_ARRAY),
    api(74, "ListConfigResources", 1, 0, NO_API, CODE_AND_ARRAY),
    api(75, "DescribeTopicPartitions", 0, 0, NO_API, &[
        THROTTLE, each![Code, EchoString, Zero(17), EmptyArray, NO_OPERATIONS], NULL_STRUCT,
    ]),
    api(76, "ShareGroupHeartbeat", 1, 0, NO_API, HEARTBEAT),
    api(77, "ShareGroupDescribe", 1, 0, NO_API, GROUPS),
    api(78, "ShareFetch", 2, 0, NO_API, &[
        THROTTLE, Code, Message, Since(1, &[Zero(4)]), EmptyArray, EmptyArray,
    ]),
    api(79, "ShareAcknowledge", 2, 0, NO_API, &[
        THROTTLE, Code, Message, Since(2, &[Zero(4)]), EmptyArray, EmptyArray,
    ]),
    api(80, "AddRaftVoter", 1, 0, NO_API, PLAIN),
    api(81, "RemoveRaftVoter", 0, 0, NO_API, PLAIN),
    api(82, "UpdateRaftVoter", 0, 0, NO_API, &[THROTTLE, Code]),
    api(83, "InitializeShareGroupState", 0, 0, NO_API, share_state![Skip(12)]),
    api(84, "ReadShareGroupState", 0, 0, NO_API, share_state![Skip(4), Zero(12), EmptyArray]),
    api(85, "WriteShareGroupState", 1, 0, NO_API, share_state![
        Skip(16), Since(1, &[Skip(4)]), ForEach(&[Skip(19)])
    ]),
    api(86, "DeleteShareGroupState", 0, 0, NO_API, share_state![]),
    api(87, "ReadShareGroupStateSummary", 1, 0, NO_API, share_state![
        Skip(4), Zero(16), Since(1, &[Zero(4)])
    ]),
    api(88, "StreamsGroupHeartbeat", 1, 0, NO_API, &[
        THROTTLE, Code, Message, EmptyString, Zero(16), Since(1, &[Zero(4)]), EmptyArray, EmptyArray,
        EmptyArray, EmptyArray, Since(1, &[Zero(1)]), Zero(4), EmptyArray,
    ]),
    api(89, "StreamsGroupDescribe", 1, 0, NO_API, &[
        THROTTLE,
        each_value![
            GROUP, NULL_STRUCT, EmptyArray, NO_OPERATIONS, Since(1, &[NULL_STRUCT, Zero(1), NullString])
        ],
    ]),
    api(90, "DescribeShareGroupOffsets", 1, 0, NO_API, &[
        THROTTLE,
        each![EchoString, ForEach(&[SkipString, ForEachValue(&[Skip(4)])]), EmptyArray, Code, Message],
    ]),
    api(91, "AlterShareGroupOffsets", 0, 0, NO_API, WITH_ARRAY),
    api(92, "DeleteShareGroupOffsets", 0, 0, NO_API, WITH_ARRAY),
    api(93, "StreamsGroupTopologyDescriptionUpdate", 0, 0, NO_API, PLAIN),
    api(94, "UnregisterController", 0, 0, NO_API, PLAIN),
];
