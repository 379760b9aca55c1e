//! A length-prefixed binary encoding of redo rows.

use highwater_oracle::{
    ClientSession, Operation, RedoAddress, RedoPoint, RedoRow, RedoThread, Scn, TransactionKey, Xid,
};

use crate::history::OBJECT;
use crate::table::{OWNER, TABLE};

/// Appends an encoded row. Fields that are the same in all rows of a history are omitted.
pub(crate) fn write(row: &RedoRow, bytes: &mut Vec<u8>) {
    let from = bytes.len();
    let number = |bytes: &mut Vec<u8>, number: u64| bytes.extend(number.to_le_bytes());
    bytes.extend([0; 4]);
    number(bytes, row.at.scn.0);
    let address = row.at.address.unwrap_or(RedoAddress::start_of_log(0));
    number(bytes, address.sequence);
    number(bytes, address.block);
    number(bytes, row.time_us.cast_unsigned());
    let Xid { usn, slot, sequence } = row.transaction.xid;
    for number in [usn, slot, sequence, u32::from(code(row.operation))] {
        bytes.extend(number.to_le_bytes());
    }
    let texts = [Some(&row.row_id), row.user.as_ref(), row.sql_redo.as_ref()];
    for text in texts.map(|text| text.map_or("", String::as_str)) {
        bytes.extend(u32::try_from(text.len()).unwrap_or(u32::MAX).to_le_bytes());
        bytes.extend(text.as_bytes());
    }
    let length = u32::try_from(bytes.len() - from - 4).unwrap_or(u32::MAX);
    if let Some(place) = bytes.get_mut(from..from + 4) {
        place.copy_from_slice(&length.to_le_bytes());
    }
}

/// Decodes a row whose length prefix has been removed.
pub(crate) fn read(mut bytes: &[u8]) -> Option<RedoRow> {
    let bytes = &mut bytes;
    let [scn, sequence, block, time_us] = [long(bytes)?, long(bytes)?, long(bytes)?, long(bytes)?];
    let xid = Xid { usn: int(bytes)?, slot: int(bytes)?, sequence: int(bytes)? };
    let operation = Operation::from_code(u16::try_from(int(bytes)?).ok()?);
    let [row_id, user, sql] = [text(bytes)?, text(bytes)?, text(bytes)?];
    let address = RedoAddress { sequence, block, byte: 16, ssn: 0 };
    let is_change = !sql.is_empty();
    let own = |name: &str| is_change.then(|| name.to_owned());
    Some(RedoRow {
        at: RedoPoint { thread: RedoThread(1), scn: Scn(scn), address: Some(address) },
        transaction: TransactionKey { container: 0, xid },
        operation,
        is_undo: false,
        is_continued: false,
        status: 0,
        info: None,
        time_us: time_us.cast_signed(),
        object: OBJECT,
        object_version: 1,
        pdb: None,
        owner: own(OWNER),
        table: own(TABLE),
        row_id,
        user: Some(user),
        session: ClientSession { number: 17, serial: 4_711, client_id: None },
        sql_redo: is_change.then_some(sql),
    })
}

fn long(bytes: &mut &[u8]) -> Option<u64> {
    let (number, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(u64::from_le_bytes(*number))
}

fn int(bytes: &mut &[u8]) -> Option<u32> {
    let (number, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(u32::from_le_bytes(*number))
}

fn text(bytes: &mut &[u8]) -> Option<String> {
    let length = int(bytes)? as usize;
    let (text, rest) = bytes.split_at_checked(length)?;
    *bytes = rest;
    Some(std::str::from_utf8(text).ok()?.to_owned())
}

const fn code(operation: Operation) -> u16 {
    match operation {
        Operation::Insert => 1,
        Operation::Delete => 2,
        Operation::Update => 3,
        Operation::Start => 6,
        Operation::Commit => 7,
        _ => 0,
    }
}
