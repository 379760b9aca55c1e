//! Checks at compile time that every public item of version 0.1.0 is still reachable at its path.
#![allow(deprecated, reason = "former names must stay importable")]
#![allow(unused_imports, reason = "importing is the test")]

mod access_crate {
    use highwater_access::{
        Access, AccessError, Attempts, Authorization, Certificate, Contents, Grant, Hash, Kind,
        Login, Mechanism, NewToken, Operation, OwnLogin, Pass, Password, Principal, Refusal,
        Resource, Role, Sight, Step, SubjectRules, Token, User, Users, UsersFile, Verifier,
        check_name, is_internal,
    };
}

mod broker_crate {
    use highwater_broker::{
        AutoCreate, Broker, BrokerConfig, BrokerError, ClientCertificates, Coordinator,
        CoordinatorConfig, Door, Endpoint, GroupSettings, Limits, Loss, Place, Reach, SaslSettings,
        Tls, TlsError, TlsFiles, TransactionsConfig, describe_metrics,
    };
}

mod config_crate {
    use highwater_config::{
        Config, ConfigDef, ConfigKey, Importance, KeyType, Problem, nearest, patterns,
    };
}

mod connector_crate {
    use highwater_connector::{
        AllowedPaths, BY_ITSELF, CONNECTOR_NAME, Claim, Column, ColumnStates, Config, ConfigDef,
        ConfigKey, ConnectorError, DataError, Decimal, ErrorKind, ExactlyOnce, Fact, Fate, Finding,
        GENERATION_HEADER, Generation, GenerationMark, HW_HEADER, Header, Hold, Hw, HwError,
        Importance, Json, Keeps, KeyType, LogRecord, Logical, NEW_KEY_HEADER, OLD_KEY_HEADER,
        OffsetChange, OffsetVerdict, Order, OrderedWrite, OtherKey, Outcome, OwnRecord, Position,
        Problem, Receipt, RecordForm, RecordId, RecordKind, Retry, Routing, STATES_HEADER, Schema,
        SchemaAndValue, Severity, SideTopic, SideTopics, SinkConnector, SinkContext, SinkOffsets,
        SinkRecord, SinkTask, SinkTrouble, SourceConnector, SourceItem, SourceOffset,
        SourcePartition, SourceRecord, SourceTask, Start, Struct, TAIL_HEADER, TableDescription,
        TableKey, Tail, TailEntry, TaskStore, TopicPartition, Topics, Translated, Translation,
        Type, Value, ValueRecord, Writers, contained_name, identity, name_part, nearest, patterns,
        qualified_name, schema_topic, text,
    };
}

mod coordinator_crate {
    use highwater_coordinator::{
        CONSUMER_OFFSETS, Caller, Coordinator, CoordinatorConfig, CoordinatorError,
        GroupCoordinator, GroupSettings, GroupState, Groups, Now, Producer, StillOpen,
        TRANSACTION_STATE, Transaction, TransactionFilter, TransactionMetadata, TransactionResult,
        TransactionState, TransactionalCommit, Transactions, TransactionsConfig, Waiting, blocking,
        describe_metrics,
    };
}

mod data_crate {
    use highwater_data::{
        AVRO_CONVERTER, AvroConverter, AvroSchema, Converter, DAY, DataError, DateFormat, Decimal,
        DecimalFormat, Field, Fields, Header, JsonConverter, JsonOptions, Logical, Map, NotANumber,
        PLAIN_CONVERTERS, PlainConverter, Primitive, Role, SIMPLE_HEADER_CONVERTER, Schema,
        SchemaAndValue, SchemaMemo, Struct, Type, Value, converter_keys, converters, idle_options,
        unknown_options,
    };
    const _: () = {
        use highwater_data::fit::check;
    };
    const _: () = {
        use highwater_data::float_text::{of_f32, of_f64};
    };
    const _: () = {
        use highwater_data::infer::parse;
    };
    const _: () = {
        use highwater_data::text::{java, of};
    };
}

mod file_crate {
    use highwater_file::{FileSinkConnector, FileSourceConnector};
}

mod highwater_crate {
    use highwater::{Plugins, main, plugins};
}

mod kafka_crate {
    use highwater_kafka::{
        Acknowledgement, Admin, Assigned, Awaited, Bootstrap, Commit, Consumer, ConsumerSettings,
        EpochEnd, ErrorCode, Fetched, GroupDescription, GroupEvent, GroupMember,
        GroupMemberDescription, GroupOffsets, GroupProtocol, Identity, Journal, KafkaError, Lease,
        ListedOffset, Mechanism, Member, MemberSettings, NewTopic, OffsetReset, OffsetSpec,
        OpenTransaction, OutgoingRecord, PartitionDescription, Password, Pem, PemPlace, Polled,
        ReadRecord, Reader, ReaderSettings, Sasl, Security, SecurityError, SettingChange,
        Subscription, TOPIC_NAME_RULE, Tls, TopicDescription, TopicPartition, TopicSetting,
        TransactionSettings, Volume, Watermarks, Writer, WriterSettings, at_least_once,
        describe_metrics, encrypt, is_topic_name, partition_of, writer,
    };
    const _: () = {
        use highwater_kafka::properties::parse;
    };
}

mod log_crate {
    use highwater_log::{
        Aborted, AppendOptions, Appended, ArchiveConfig, BackupSummary, Cleanup, Compaction,
        CompactionConfig, ConfigEntry, ConfigKind, CopyError, CopyProgress, EndMarker, Entry, File,
        FileSystem, Flush, FlushBound, FoundOffset, HOLD_PREFIX, HeldFrom, Hold, Isolation, Lock,
        Log, LogConfig, LogError, MAX_PARTITIONS, MarkerKind, Occupancy, OffsetSpec, OpenMode,
        OpenTransaction, Opening, Origin, Overrides, Partition, PartitionState, ProducerState,
        RealFileSystem, Restored, Roll, Slice, StoredAs, TOPIC_SETTINGS, TimestampBound,
        TimestampType, TopicConfig, TopicInfo, TopicSetting, Visible, Volume, Watermarks,
        check_name, describe_metrics, look, now_ms, restore,
    };
}

mod oracle_crate {
    use highwater_oracle::{
        AddressError, ArchiveDestination, BuildSettings, Change, Changes, ClientSession, Code,
        ColumnLayout, ColumnValue, Committed, Cursor, Database, Dictionary, ErrorClass, Identity,
        Image, LobColumn, LobValue, LogPlace, LogQuery, Marks, MiningStart, ObjectId, OpenMode,
        OpenTransaction, Operation, OracleConnector, OracleError, RedoAddress, RedoHour, RedoLog,
        RedoPoint, RedoProfile, RedoRow, RedoThread, Role, RowMark, RowQuery, Scn, Session,
        SessionError, Sessions, SupplementalLogging, TableLayout, TableName, TableObject,
        TableRead, TableRow, TableRows, ThreadState, TransactionKey, TransactionKeyError,
        UniqueIndex, Verb, Xid, try_first_start,
    };
    const _: () = {
        use highwater_oracle::delivery::{
            BatchLimits, DATE_MASK, DdlEffect, DdlEvent, DeadLetter, DeadLetterKind, Delivered,
            Delivery, Emission, Form, Heartbeat, HeartbeatReason, LargeObjects, OnDecodeError,
            OpsEvent, OpsKind, Output, OversizedLob, OwnTopics, PositionAt, SnapshotEdge,
            SnapshotMark, SnapshotRow, SnapshotTable, SplitLimits, TIMESTAMP_MASK,
            TIMESTAMP_TZ_MASK, TableTopics, Template, TopicNames,
        };
    };
    const _: () = {
        use highwater_oracle::engine::{
            Engine, EngineProgress, EngineSettings, EngineStart, JournalTopic, Stopped, Turn,
        };
    };
    const _: () = {
        use highwater_oracle::mining::{
            CaptureMode, Miner, MiningError, MiningFrom, MiningMode, MiningSettings, OpenKeys,
            StagedRow, StagedStep, StartFloor, Step, StepEnd,
        };
    };
    const _: () = {
        use highwater_oracle::mining::advance::Advance;
    };
    const _: () = {
        use highwater_oracle::mining::ddl_reach::{DdlReach, reach};
    };
    const _: () = {
        use highwater_oracle::mining::dictionary_build::{
            logs_with_dictionary, still_generic, still_unnamed, unavailable_in_range_mode,
        };
    };
    const _: () = {
        use highwater_oracle::mining::first_start::FirstStart;
    };
    const _: () = {
        use highwater_oracle::mining::inventory::{
            EndBefore, Inventory, Need, ThreadLogs, choose, oldest,
        };
    };
    const _: () = {
        use highwater_oracle::mining::objects::{CapturedObjects, TableChanges};
    };
    const _: () = {
        use highwater_oracle::mining::ora::{OraClasses, codes, first_code, parse_code, stop};
    };
    const _: () = {
        use highwater_oracle::mining::plan::Plan;
    };
    const _: () = {
        use highwater_oracle::mining::reconnect::Backoff;
    };
    const _: () = {
        use highwater_oracle::mining::safe_end::safe_end;
    };
    const _: () = {
        use highwater_oracle::mining::slots::Slots;
    };
    const _: () = {
        use highwater_oracle::mining::stage::{Stage, StagedRows};
    };
    const _: () = {
        use highwater_oracle::mining::statement_join::StatementJoin;
    };
    const _: () = {
        use highwater_oracle::mining::survey::{Survey, survey};
    };
    const _: () = {
        use highwater_oracle::mining::table_filter::{ColumnFilter, TableFilter};
    };
    const _: () = {
        use highwater_oracle::mining::topology::{
            Topology, check_identity, check_role, check_threads, choose_destination, is_range_mode,
        };
    };
    const _: () = {
        use highwater_oracle::mining::window::Window;
    };
    const _: () = {
        use highwater_oracle::outlet::{Closed, Outlet};
    };
    const _: () = {
        use highwater_oracle::position::{
            Acknowledged, Available, Base, CommitMark, CommitPoint, FIELDS, Journaled, Lane, Lanes,
            OpenBounds, Position, Progress, Released, ResumePoint, Skip, TransactionPositions,
            check, judge,
        };
    };
    const _: () = {
        use highwater_oracle::schema::{
            ColumnType, Ddl, DdlClass, Effect, IsExcluded, Key, KeyRules, KeySource, LastDdl,
            LayoutVersion, Layouts, MissingKey, TIME_SLACK_US, WrittenName, classify,
            refreshes_objects,
        };
    };
    const _: () = {
        use highwater_oracle::schema::apply::{Ddl, Effect, TIME_SLACK_US};
    };
    const _: () = {
        use highwater_oracle::schema::column_type::ColumnType;
    };
    const _: () = {
        use highwater_oracle::schema::ddl_class::{DdlClass, WrittenName, classify};
    };
    const _: () = {
        use highwater_oracle::schema::ddl_objects::refreshes_objects;
    };
    const _: () = {
        use highwater_oracle::schema::ddl_words::{Word, Words, words};
    };
    const _: () = {
        use highwater_oracle::schema::key::{Key, KeyRules, KeySource, MissingKey};
    };
    const _: () = {
        use highwater_oracle::schema::start::LastDdl;
    };
    const _: () = {
        use highwater_oracle::schema::stored::{self};
    };
    const _: () = {
        use highwater_oracle::schema::versions::{IsExcluded, LayoutVersion, Layouts};
    };
    const _: () = {
        use highwater_oracle::settings::{
            DatabaseSettings, QuerySettings, RecordSettings, Settings, TableSettings, Target,
            definition, fingerprint, own_topics, problems, routing,
        };
    };
    const _: () = {
        use highwater_oracle::snapshot::{Pending, Snapshot, SnapshotMode, SnapshotSettings};
    };
    const _: () = {
        use highwater_oracle::statement::{
            Columns, DdlHead, DdlKind, Literal, LobPiece, LobStatement, Quoting, RowStatement,
            StatementError, StatementErrorKind, StringPiece, WrittenColumn, WrittenRow, XmlPiece,
            decode_line, read_ddl, read_lob, read_row, read_string_begin, read_string_write,
            read_xml_begin, read_xml_write,
        };
    };
    const _: () = {
        use highwater_oracle::transaction::{self};
    };
    const _: () = {
        use highwater_oracle::transaction::age::{AgeAction, AgeLimit};
    };
    const _: () = {
        use highwater_oracle::transaction::buffer::{Buffer, BufferCounts, BufferSettings};
    };
    const _: () = {
        use highwater_oracle::transaction::entry::{Entry, EntrySummary, Start};
    };
    const _: () = {
        use highwater_oracle::transaction::journal::{End, Journal, JournalSettings};
    };
    const _: () = {
        use highwater_oracle::transaction::journal_load::{
            JournalIndex, JournalPlan, Returning, StaleChunks, StoredPosition,
        };
    };
    const _: () = {
        use highwater_oracle::transaction::journal_record::JournalRecord;
    };
    const _: () = {
        use highwater_oracle::transaction::lob_assembler::{LobAssembler, LobMode, LobSettings};
    };
    const _: () = {
        use highwater_oracle::transaction::lob_image::{ImageValue, RowImage};
    };
    const _: () = {
        use highwater_oracle::transaction::lob_piece::{
            LobAssignment, LobData, LobEdit, LobHead, LobKind, LobLiteral, LobPiece, LobTarget,
            RowPiece,
        };
    };
    const _: () = {
        use highwater_oracle::transaction::lob_row_id::{PLACEHOLDER, is_placeholder, synthetic};
    };
    const _: () = {
        use highwater_oracle::transaction::orphans::{
            OpenInDatabase, OrphanAction, OrphanSettings, OrphanWatch, Suspect,
        };
    };
    const _: () = {
        use highwater_oracle::transaction::spill_frame::{
            Frame, FrameError, TableDictionary, encode_change, encode_undo,
        };
    };
    const _: () = {
        use highwater_oracle::transaction::undo::{Undo, UndoCounts};
    };
    const _: () = {
        use highwater_oracle::translation::{Terms, translate};
    };
}

mod oracle_driver_crate {
    use highwater_oracle_driver::{Driver, Platform, Setup};
}

mod postgres_crate {
    use highwater_postgres::{
        DecodeError, Lsn, LsnError, NameError, PostgresConnector, TableName, code,
    };
    const _: () = {
        use highwater_postgres::pgoutput::{
            Cell, Decoder, Message, OldTuple, PgTime, Relation, RelationColumn, ReplicaIdentity,
            Tuple,
        };
    };
}

mod protocol_crate {
    use highwater_protocol::{
        ApiKey, DecodeError, ErrorCode, Gap, Message, Reader, Records, Request, RequestHeader,
        ResponseHeader, Secret, TopicPartition,
    };
    const _: () = {
        use highwater_protocol::frame::{
            DEFAULT_MAX, FrameError, PREFIX, encode_around, encode_request, encode_response,
            length, split,
        };
    };
    const _: () = {
        use highwater_protocol::records::{
            Batch, BatchBuilder, BatchError, BatchHeader, BatchMut, Batches, Compression,
            DECOMPRESSED_MAX, HEADER_SIZE, Marker, Record, RecordRef, RecordTime, Records,
            Selection, TimestampType, Validated, batches,
        };
    };
    const _: () = {
        use highwater_protocol::stored::{Stored, stored_version};
    };
}

mod servicenow_crate {
    use highwater_servicenow::{
        Instances, ServiceNowSink, ServiceNowSource, Transport, Unanswered, describe_metrics,
    };
    const _: () = {
        use highwater_servicenow::confluent::translate;
    };
    const _: () = {
        use highwater_servicenow::cutover::{Check, Report};
    };
}

mod streams_crate {
    use highwater_streams::{
        Limits, Retention, Streams, StreamsConfig, StreamsError, WriterOf, describe_metrics,
    };
}

mod transforms_crate {
    use highwater_transforms::{
        Applied, Chain, PREDICATES, Place, Predicate, Record, TRANSFORMS, Transform,
        TransformError, new_transform, predicate_keys, transform_keys,
    };
}

mod worker_crate {
    use highwater_worker::{
        CLIENT_SETTINGS, Caller, Checks, Client, ClientSettings, ConverterSetting, Declaration,
        DefaultConverters, ExactlyOnceSupport, Fate, LogLevel, Logger, Loggers, NoLoggers,
        ON_BEHALF_OF, Plugin, ROOT, Role, SecretProviders, Sharing, TopicTracking, Worker,
        WorkerConfig, WorkerError, WriterFactory, check_connector_files, describe_metrics,
        is_suspect, record_keys, sink_keys, worker_keys,
    };
}
