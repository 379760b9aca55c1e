"""The accepted differences between Debezium's records and Highwater's.

Copy the case, topic, path and both values from the line that the comparison prints, and give the reason. `*` matches
any text and `|` separates alternatives. An entry that no longer occurs fails the run of all cases.
"""

from testing.peers.debezium.comparison import Listed

LISTED = [
    Listed(
        case="*",
        topic="*.customers",
        path="value.before.*|value.payload.before.*",
        debezium='null|""|"*****"',
        highwater="<absent>",
        reason="With the default replica identity, PostgreSQL logs only the key of a deleted row. Debezium invents "
        "null or an empty value for the other columns. Highwater omits them, so that null always means SQL NULL.",
    ),
    Listed(
        case='defaults',
        topic='*.keyless',
        path='count',
        debezium='5',
        highwater='4',
        reason="After a delete in a table without a key, Debezium writes a record with neither key nor value.",
    ),
    Listed(
        case='signal_*',
        topic='*.customers',
        path='value.source.lsn',
        debezium='null',
        highwater='0',
        reason="The rows of an incremental snapshot have the position at which they are current.",
    ),
    Listed(
        case='signal_*',
        topic='*.notifications',
        path='value.additional_data.maximum_key|value.additional_data.last_processed_key',
        debezium='*',
        highwater='<absent>',
        reason="Notifications contain no values of rows.",
    ),
    Listed(
        case='signal_*',
        topic='*.notifications',
        path='value.additional_data.data_collections',
        debezium='*public.signals*',
        highwater='*',
        reason="Debezium lists the signal table in some notifications, although it does not read it.",
    ),
    Listed(
        case='changed_state',
        topic='*',
        path='headers[changed]|headers[unchanged]',
        debezium='[]',
        highwater='<absent>',
        reason="In Debezium, a tombstone shares the headers that a transform adds to the preceding delete.",
    ),
    Listed(
        case='arrays',
        topic='*',
        path='*[c_money]|*.c_money|*[c_interval]|*.c_interval|*[c_positive]|*.c_positive|*[c_price]|*.c_price|*c_xml*|*c_point*|*c_bit*|*c_varbit*|*c_name*',
        debezium='*',
        highwater='*',
        reason="Debezium leaves out or garbles arrays of money, intervals, bits, XML, points, names and domains.",
    ),
    Listed(
        case='arrays',
        topic='*.others',
        path='*.items.optional',
        debezium='false',
        highwater='true',
        reason="An item of any array can be NULL.",
    ),
    Listed(
        case='arrays',
        topic='*.times',
        path='*.c_time[*]|*.c_timetz[*]',
        debezium='*',
        highwater='*',
        reason="Debezium drops fractions of a second from the times in an array of a snapshot.",
    ),
    Listed(
        case='unknown_included',
        topic='*',
        path='*.c_box|*.c_circle',
        debezium='*',
        highwater='*',
        reason="In a snapshot, Debezium delivers its driver's spelling of these types, and not PostgreSQL's.",
    ),
    Listed(
        case='column_defaults',
        topic='*.t',
        path='value.payload.after.*',
        debezium='*',
        highwater='null',
        reason="Kafka Connect's JSON converter writes a column's default in place of NULL.",
    ),
    Listed(
        case='array_shapes',
        topic='*.t',
        path='value.after.a',
        debezium='[null,null]|[7,8]',
        highwater='"{{1,2},{3,NULL}}"|"[2:3]={7,8}"',
        reason="Debezium loses the items of an array with several dimensions, and lower bounds. Highwater stops at "
        "such a value, or with array.handling.mode=text delivers its text.",
    ),
    Listed(
        case="include",
        topic="*.orders",
        path="key.payload.id|key.schema.fields[id].optional",
        debezium="0|true",
        highwater="1*|false",
        reason="If an include list omits a key column, Debezium gives every snapshot row the key 0.",
    ),
    Listed(
        case="arrays",
        topic="*.others",
        path="*.c_mood|*.c_ltree|*.c_tsvector",
        debezium="null",
        highwater="[*null*]",
        reason="Debezium delivers null for an array of these types if one of its items is NULL.",
    ),
    Listed(
        case="infinite",
        topic="*.times",
        path="value.after.c_date",
        debezium="*",
        highwater="-2147472692|-2147472691",
        reason="Debezium has other numbers for infinite dates in a snapshot than in changes. Highwater always uses "
        "those of changes.",
    ),
]

KEY_CHANGE = "To a source, a key change is an update, so its delete is not skipped. Debezium skips each half by itself."

# The differences that a Kafka destination must not have.
LISTED_FOR_SOURCE = [
    Listed(case="skipped_deletes", topic="*.customers", path="count", debezium="5", highwater="7", reason=KEY_CHANGE),
    # The delete of row 3 is compared with Debezium's create of row 4.
    *(
        Listed("skipped_deletes", "*.customers", path, debezium, highwater, KEY_CHANGE)
        for path, debezium, highwater in [
            ("key.id", "4", "3"),
            ("value.op", '"c"', '"d"'),
            ("value.before", "null", '{"id":3}'),
            ("value.after", '{"id":4,*', "null"),
            ("headers[__debezium.newkey]", "<absent>", "*4*"),
            ("headers[__debezium.oldkey]", "*3*", "<absent>"),
        ]
    ),
]
