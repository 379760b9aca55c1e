//! The table map event: the storage types of a table's columns, and its optional metadata.

use highwater_database::mysql::Flavor;
use highwater_database::mysql::reader::{Malformed, Parsed, Reader, bit, lossy};

use crate::name::TableName;

/// The encoding of a column in a row event. An unnamed number in a variant is a size in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Storage {
    Int(u8),
    Year,
    Float,
    Double,
    Decimal {
        precision: u8,
        scale: u8,
    },
    Bit {
        bits: u8,
    },
    Date,
    Time {
        digits: u8,
    },
    DateTime {
        digits: u8,
    },
    Timestamp {
        digits: u8,
    },
    /// `TIME` in the storage format used before MySQL 5.6.4 and MariaDB 10.1.2.
    ///
    /// Table map events omit the number of fractional digits for this format, so it must be set
    /// with [`Self::with_digits`].
    OldTime {
        digits: u8,
    },
    OldDateTime {
        digits: u8,
    },
    OldTimestamp {
        digits: u8,
    },
    /// A `CHAR` or `BINARY` column, with its size in bytes. Values are logged without trailing
    /// padding.
    Fixed(u16),
    /// A `VARCHAR`, `VARBINARY`, `TEXT` or `BLOB` value, preceded by a length field of `prefix`
    /// bytes.
    Varying {
        prefix: u8,
        is_compressed: bool,
    },
    Enum(u8),
    Set(u8),
    Json {
        prefix: u8,
    },
    Geometry {
        prefix: u8,
    },
    Vector {
        prefix: u8,
    },
}

impl Storage {
    /// Decodes a column's type from its `MYSQL_TYPE_*` code, and consumes its bytes of the metadata block.
    fn read(code: u8, meta: &mut Reader<'_>) -> Parsed<Self> {
        let mut byte_up_to = |most: u8| {
            Some(meta.byte()?)
                .filter(|size| *size <= most)
                .ok_or(Malformed("a column has an invalid size"))
        };
        Ok(match code {
            // For TINYINT and SMALLINT, the code happens to be the size.
            1 | 2 => Self::Int(code),
            9 => Self::Int(3),
            3 => Self::Int(4),
            8 => Self::Int(8),
            13 => Self::Year,
            4 => byte_up_to(4).map(|_| Self::Float)?,
            5 => byte_up_to(8).map(|_| Self::Double)?,
            246 => {
                let precision = byte_up_to(81)?;
                Self::Decimal { precision, scale: byte_up_to(precision)? }
            }
            // The metadata has the leftover bits, and then the whole bytes.
            16 => Self::Bit { bits: byte_up_to(7)? + 8 * byte_up_to(8)? },
            10 | 14 => Self::Date,
            19 => Self::Time { digits: byte_up_to(6)? },
            18 => Self::DateTime { digits: byte_up_to(6)? },
            17 => Self::Timestamp { digits: byte_up_to(6)? },
            11 => Self::OldTime { digits: 0 },
            12 => Self::OldDateTime { digits: 0 },
            7 => Self::OldTimestamp { digits: 0 },
            // BLOB and TEXT
            252 | 140 => Self::Varying { prefix: byte_up_to(4)?, is_compressed: code == 140 },
            245 => Self::Json { prefix: byte_up_to(4)? },
            255 => Self::Geometry { prefix: byte_up_to(4)? },
            242 => Self::Vector { prefix: byte_up_to(4)? },
            // VARCHAR and VARBINARY. The metadata is the maximum length in bytes.
            15 | 141 => Self::Varying {
                prefix: 1 + u8::from(meta.le(2)? > 255),
                is_compressed: code == 141,
            },
            // CHAR, BINARY, ENUM and SET share this code. The first byte of metadata is the real type.
            254 => match byte_up_to(255)? {
                247 => Self::Enum(byte_up_to(2)?),
                248 => Self::Set(byte_up_to(8)?),
                // Two bits of the size are stored inverted in the type.
                real => Self::Fixed(u16::from(!real & 0x30) << 4 | u16::from(byte_up_to(255)?)),
            },
            _ => return Err(Malformed("a column has a type that this release does not know")),
        })
    }

    /// Returns true for a date or time column in the old storage format. Table map events do not
    /// give the size of such values, so it must come from the table definition.
    pub(crate) const fn is_old_temporal(self) -> bool {
        matches!(self, Self::OldTime { .. } | Self::OldDateTime { .. } | Self::OldTimestamp { .. })
    }

    /// Sets the number of fractional digits of an old temporal format.
    pub(crate) fn with_digits(mut self, count: u8) -> Self {
        if let Self::OldTime { digits }
        | Self::OldDateTime { digits }
        | Self::OldTimestamp { digits } = &mut self
        {
            *digits = count.min(6);
        }
        self
    }

    const fn is_numeric(self) -> bool {
        matches!(
            self,
            Self::Int(_) | Self::Year | Self::Float | Self::Double | Self::Decimal { .. }
        )
    }

    fn has_collation(self, flavor: Flavor) -> bool {
        matches!(self, Self::Fixed(_) | Self::Varying { .. } | Self::Vector { .. })
            || flavor == Flavor::MariaDb && matches!(self, Self::Geometry { .. })
    }
}

/// A column as a table map event describes it. The server's `binlog_row_metadata` setting
/// determines which optional fields are present.
#[derive(Clone, Debug)]
pub(crate) struct MappedColumn {
    pub(crate) storage: Storage,
    pub(crate) is_nullable: bool,
    pub(crate) name: Option<String>,
    pub(crate) is_unsigned: Option<bool>,
    pub(crate) collation: Option<u64>,
    /// The labels of an `ENUM` or a `SET`, in the column's character set.
    pub(crate) labels: Option<Vec<Vec<u8>>>,
    pub(crate) is_point: bool,
}

/// A parsed table map event, which describes the columns of the row events that follow it.
#[derive(Clone, Debug)]
pub(crate) struct TableMap {
    pub(crate) columns: Vec<MappedColumn>,
    /// The indexes of the primary key's columns. Present only if the table map event includes
    /// column names.
    pub(crate) key: Vec<usize>,
}

/// The first fields of a table map event. They identify the table, so the connector can skip an
/// uncaptured table without parsing its columns.
pub(crate) struct MapHead<'a> {
    pub(crate) id: u64,
    /// The database and table names in their encoded form.
    pub(crate) names: &'a [u8],
    database: &'a [u8],
    table: &'a [u8],
    rest: Reader<'a>,
}

impl<'a> MapHead<'a> {
    pub(crate) fn read(body: &'a [u8]) -> Parsed<Self> {
        let mut rest = Reader(body);
        let id = rest.le(6)?;
        let _flags = rest.le(2)?;
        let mut names = rest;
        let database = rest.prefixed(1)?;
        let _terminator = rest.byte()?;
        let table = rest.prefixed(1)?;
        let _terminator = rest.byte()?;
        Ok(Self { id, names: names.take(database.len() + table.len() + 4)?, database, table, rest })
    }

    pub(crate) fn name(&self) -> TableName {
        TableName { database: lossy(self.database), table: lossy(self.table) }
    }

    pub(crate) fn columns(&self, flavor: Flavor) -> Parsed<TableMap> {
        let mut reader = self.rest;
        let codes = reader.packed_bytes()?;
        let mut meta = Reader(reader.packed_bytes()?);
        let nullable = reader.take(codes.len().div_ceil(8))?;
        let column = |(index, code): (usize, &u8)| {
            let storage = Storage::read(*code, &mut meta)?;
            let is_nullable = bit(nullable, index);
            let name = None;
            let is_unsigned = None;
            let collation = None;
            let labels = None;
            Ok(MappedColumn {
                storage,
                is_nullable,
                name,
                is_unsigned,
                collation,
                labels,
                is_point: false,
            })
        };
        let columns = codes.iter().enumerate().map(column).collect::<Parsed<_>>()?;
        let mut map = TableMap { columns, key: Vec::new() };
        while !reader.is_empty() {
            map.apply_metadata(reader.byte()?, Reader(reader.packed_bytes()?), flavor)?;
        }
        Ok(map)
    }
}

impl TableMap {
    pub(crate) fn has_names(&self) -> bool {
        self.columns.iter().all(|column| column.name.is_some())
    }

    /// Returns true if this table map event has enough metadata to name and decode all columns
    /// without a table definition.
    pub(crate) fn is_complete(&self) -> bool {
        self.has_names() && !self.columns.iter().any(|column| column.storage.is_old_temporal())
    }

    /// Applies one field of the table map's optional metadata. A field has entries only for the
    /// columns that it applies to, such as signedness for numeric columns.
    fn apply_metadata(&mut self, field: u8, mut data: Reader<'_>, flavor: Flavor) -> Parsed<()> {
        // The fields are 1: signedness, 2 and 3: collations, 4: names, 5: SET labels, 6: ENUM labels,
        // 7: geometry types, 8 and 9: the primary key, 10 and 11: the collations of ENUM and SET.
        let applies = |storage: Storage| match field {
            1 => storage.is_numeric(),
            2 | 3 => storage.has_collation(flavor),
            5 => matches!(storage, Storage::Set(_)),
            6 => matches!(storage, Storage::Enum(_)),
            7 => matches!(storage, Storage::Geometry { .. }),
            10 | 11 => matches!(storage, Storage::Enum(_) | Storage::Set(_)),
            _ => true,
        };
        let mut columns: Vec<_> =
            self.columns.iter_mut().filter(|column| applies(column.storage)).collect();
        let missing = Malformed("its metadata names a column that does not exist");
        match field {
            2 | 10 => {
                // A default collation, followed by the columns that have another one.
                let default = data.packed()?;
                columns.iter_mut().for_each(|column| column.collation = Some(default));
                while !data.is_empty() {
                    let column = columns.get_mut(data.packed()? as usize).ok_or(missing)?;
                    column.collation = Some(data.packed()?);
                }
            }
            8 | 9 => {
                while !data.is_empty() {
                    self.key.push(
                        Some(data.packed()? as usize)
                            .filter(|index| *index < columns.len())
                            .ok_or(missing)?,
                    );
                    // Field 9 also has the length of each key prefix.
                    if field == 9 {
                        data.packed()?;
                    }
                }
            }
            _ => {
                for (index, column) in columns.into_iter().enumerate() {
                    match field {
                        // In this bitmap the highest bit of each byte comes first.
                        1 => column.is_unsigned = Some(bit(data.0, index ^ 7)),
                        3 | 11 => column.collation = Some(data.packed()?),
                        4 => column.name = Some(lossy(data.packed_bytes()?)),
                        5 | 6 => {
                            let labels = (0..data.packed()?)
                                .map(|_| data.packed_bytes().map(<[u8]>::to_vec));
                            column.labels = Some(labels.collect::<Parsed<_>>()?);
                        }
                        7 => column.is_point = data.packed()? == 1,
                        _ => {}
                    }
                }
            }
        }
        Ok(())
    }
}
