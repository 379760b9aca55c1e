//! Divides a table without a key into ROWID ranges. Reading in ROWID order requires a sort, so only
//! a few blocks are read at a time. The boundaries affect only the query size: wrong ones neither
//! lose nor duplicate rows.

use std::collections::BTreeMap;

use highwater_oracle::{SessionError, TableName};

use crate::link::Link;
use crate::statement::Statement;

/// The base-64 digits of a ROWID: 6 for the segment, 3 for the file, 6 for the block, 3 for the row.
const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// Number of bits of a 32-bit block address that number the block within its file.
const BLOCK_BITS: u64 = 22;

/// `RELATIVE_FNO` of the one file of a bigfile tablespace, whose blocks are numbered with all 32 bits.
const BIGFILE: u64 = 1_024;

/// The highest row number within a block.
const LAST_ROW: u64 = 32_767;

/// A data block. Blocks sort in ROWID order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Block {
    /// `DATA_OBJECT_ID`.
    segment: u64,
    address: u64,
}

impl Block {
    /// Returns a ROWID's block, or `None` for the logical ROWID of an index-organised table.
    pub(crate) fn of(row_id: &str) -> Option<Self> {
        let digit =
            |letter| DIGITS.iter().position(|digit| *digit == letter).map(|digit| digit as u64);
        let number = |from, to| {
            row_id
                .get(from..to)?
                .bytes()
                .try_fold(0, |high, letter| Some(high << 6 | digit(letter)?))
        };
        Some(Self {
            segment: number(0, 6)?,
            address: (number(6, 9)? << BLOCK_BITS) + number(9, 15)?,
        })
    }

    /// Returns the highest possible ROWID in the block.
    pub(crate) fn last_row_id(self) -> String {
        let file = self.address >> BLOCK_BITS;
        let block = self.address % (1 << BLOCK_BITS);
        let digits = |(number, width): (u64, u64)| {
            (0..width).rev().map(move |place| {
                char::from(DIGITS[(number >> (6 * place)) as usize % DIGITS.len()])
            })
        };
        [(self.segment, 6), (file, 3), (block, 6), (LAST_ROW, 3)]
            .into_iter()
            .flat_map(digits)
            .collect()
    }
}

/// Returns the data blocks at which a table is split into ROWID ranges. The blocks are in ROWID
/// order and `every` blocks apart.
pub(crate) fn cuts(
    link: &mut Link,
    table: &TableName,
    every: usize,
) -> Result<Vec<Block>, SessionError> {
    let of_table =
        |columns, from| Statement::select(columns, from).bind(&*table.owner).bind(&*table.table);
    let segments = "DBA_OBJECTS WHERE OWNER = :1 AND OBJECT_NAME = :2 AND OBJECT_TYPE LIKE 'TABLE%' AND DATA_OBJECT_ID IS NOT NULL";
    let segments = link.list(of_table("SUBOBJECT_NAME, DATA_OBJECT_ID", segments), |row| {
        Ok((row.text()?, row.number()?))
    })?;
    let segments = BTreeMap::<String, u64>::from_iter(segments);
    let extents =
        "DBA_EXTENTS WHERE OWNER = :1 AND SEGMENT_NAME = :2 AND SEGMENT_TYPE LIKE 'TABLE%'";
    let extents =
        link.list(of_table("PARTITION_NAME, RELATIVE_FNO, BLOCK_ID, BLOCKS", extents), |row| {
            let partition = row.text()?;
            let file: u64 = row.number()?;
            let block: u64 = row.number()?;
            let blocks: u64 = row.number()?;
            let address = ((file % BIGFILE) << BLOCK_BITS) + block;
            Ok(segments
                .get(&partition)
                .map(|segment| (Block { segment: *segment, address }, blocks)))
        })?;
    Ok(every_nth(extents.into_iter().flatten().collect(), every))
}

fn every_nth(mut extents: Vec<(Block, u64)>, every: usize) -> Vec<Block> {
    extents.sort_unstable();
    let blocks = |(first, count): (Block, u64)| {
        (0..count).map(move |nth| Block { address: first.address + nth, ..first })
    };
    extents.into_iter().flat_map(blocks).skip(every - 1).step_by(every).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cuts_cross_extents_in_rowid_order() {
        let [first, second] =
            ["AAAR3qAAEAAAACAAAA", "AAAR3qAAFAAAAAIAAA"].map(|id| Block::of(id).unwrap());
        let cuts = every_nth(vec![(second, 8), (first, 8)], 6);
        let ids: Vec<_> = cuts.into_iter().map(Block::last_row_id).collect();
        assert_eq!(ids, ["AAAR3qAAEAAAACFH//", "AAAR3qAAFAAAAALH//"]);
        assert_eq!(Block::of("*BAEAGOwCwQL+"), None);
    }
}
