use highwater_connector::Dialect::{MySql, Oracle, Postgres, SqlServer};

use super::{ColumnType, DataType as D, GeometryKind, SqlType as S, TextKind};

#[test]
fn a_name_has_one_meaning_from_which_its_sql_type_follows() {
    let array = |element| D::Array(Box::new(element));
    let text = |kind, length| D::Text(kind, Some(length));
    let point = D::Geometry(GeometryKind::Spatial { is_point: true });

    for (dialect, declared, meaning, sql, is_native) in [
        (Postgres, "numeric(3,-2)", D::Decimal(Some((5, 0))), S::Decimal(Some((5, 0))), true),
        (Postgres, "money", D::Money, S::Other, true),
        (Postgres, "character(3)", text(TextKind::Fixed, 3), S::Text(Some(3)), true),
        (Postgres, "name", D::Text(TextKind::Identifier, None), S::Other, true),
        (Postgres, "public.citext", D::Text(TextKind::Caseless, None), S::Other, false),
        (Postgres, "interval day to second(2)", D::Interval(2), S::Interval(2), true),
        (Postgres, "timestamptz", D::ZonedTimestamp(6), S::Other, false),
        (Postgres, "tstzrange", D::Range, S::Other, true),
        (Postgres, "public.vector(3)", D::Vector, S::Other, false),
        (Postgres, "gis.geometry(Point,4326)", D::Geometry(GeometryKind::Gis), S::Other, false),
        (Postgres, "timestamp(3) without time zone[]", array(D::Timestamp(3)), S::Other, true),
        (Postgres, "public.ltree[]", array(D::LabelPath), S::Other, false),
        (Postgres, "public.mood", D::Other, S::Other, false),
        (MySql, "int(10) unsigned zerofill", D::Integer(33), S::Integer(33), true),
        (MySql, "bigint unsigned", D::WideInteger, S::Decimal(Some((20, 0))), true),
        (MySql, "year(4)", D::Year, S::Integer(16), true),
        (MySql, "time(3)", D::SignedTime(3), S::Time(3), true),
        (
            MySql,
            "varchar(9) /*M! COMPRESSED*/",
            text(TextKind::Varying, 9),
            S::Text(Some(9)),
            false,
        ),
        (MySql, "enum('a)b','[]/*')", D::Enum, S::Other, false),
        (MySql, "set('a')", D::Set, S::Other, false),
        (MySql, "uuid", D::Uuid, S::Other, false),
        (MySql, "point", point, S::Binary(None), true),
        (SqlServer, "bit", D::Boolean, S::Boolean, false),
        (SqlServer, "nvarchar(max)", D::Text(TextKind::Varying, None), S::Text(None), false),
        (SqlServer, "xml", D::Xml, S::Other, false),
        (Oracle, "NUMBER(9,0)", D::Integer(32), S::Integer(32), false),
        (Oracle, "NUMBER(*,2)", D::Decimal(None), S::Decimal(None), false),
        (Oracle, "DATE", D::Timestamp(0), S::Timestamp(0), false),
        (Oracle, "CLOB", D::Text(TextKind::Large, None), S::Text(None), false),
        (Oracle, "JSON", D::Json, S::Other, false),
    ] {
        assert_eq!(D::parse(dialect, declared), meaning, "{declared}");
        let column = ColumnType::parse(dialect, declared);
        assert_eq!((column.kind, column.native.is_some()), (sql, is_native), "{declared}");
    }
}
