use crate::Scn;
use crate::engine::queries::Queries;
use crate::mining::fake::Fake;
use crate::schema::TIME_SLACK_US;

#[test]
fn a_sample_from_before_a_statement_is_replaced_by_the_next() {
    let mut database = Fake::new(1);
    database.samples.extend([(0, Scn(10)), (100 * TIME_SLACK_US, Scn(20))]);
    assert_eq!(database.scn_after_ddl(1, Scn(10)), Ok(Scn(20)));

    database.samples.insert(2, Scn(11));
    assert_eq!(database.scn_after_ddl(1, Scn(11)), Ok(Scn(11)));
}
