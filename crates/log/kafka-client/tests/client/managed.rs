//! Tests against the topic policy of a managed service.

use highwater_kafka_client::{Admin, NewTopic, Reader};
use highwater_protocol::{
    ApiKey, CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse, ErrorCode,
};

use crate::fake::{Asked, Fake, Reply};

/// Creates only topics whose one setting is their cleanup policy.
fn create_plain_topic(asked: &Asked) -> Reply {
    if asked.header.api_key != ApiKey::CreateTopics {
        return asked.basics();
    }
    let topic = asked.request::<CreateTopicsRequest>().topics.remove(0);
    let is_plain = topic.configs.iter().map(|config| config.name.as_str()).eq(["cleanup.policy"]);
    let error_code = if is_plain { ErrorCode::NONE } else { ErrorCode::POLICY_VIOLATION };
    let result = CreatableTopicResult { name: topic.name, error_code, ..Default::default() };
    asked.answer(&CreateTopicsResponse { topics: vec![result], throttle_time_ms: 0 })
}

#[tokio::test]
async fn only_an_own_topic_does_without_rejected_segment_settings() {
    let fake = Fake::start(create_plain_topic).await;
    let admin = Admin::new(Reader::new(&fake.bootstrap()));
    let mut topic = NewTopic::of_one("trail");
    topic.configs.insert("cleanup.policy".to_owned(), "compact".to_owned());
    topic.configs.insert("segment.bytes".to_owned(), "16777216".to_owned());

    assert!(admin.create_durable_topic(&topic).await.unwrap_err().rejects_settings());
    assert!(admin.create_own_topic(&topic).await.unwrap());
}
