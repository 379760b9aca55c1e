//! Error responses for APIs that are not offered, decoded by the `kafka-protocol` crate.

use bytes::{BufMut, Bytes, BytesMut};
use highwater_protocol::ApiVersionsRequest;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, ApiKey,
    ConsumerGroupDescribeRequest, CreateAclsRequest, DeleteAclsRequest, ElectLeadersRequest,
    RequestHeader, ResponseHeader, ResponseKind, alter_client_quotas_request as quotas,
    alter_user_scram_credentials_request as scram, elect_leaders_request::TopicPartitions,
};
use kafka_protocol::protocol::{Decodable, Encodable, Request, StrBytes};
use tokio::io::AsyncWriteExt;

use crate::support::client::Client;
use crate::support::server::Server;

/// Sends a request body and returns the response body.
async fn exchange(client: &mut Client, api: ApiKey, version: i16, body: &[u8]) -> Bytes {
    let header = RequestHeader::default()
        .with_request_api_key(api as i16)
        .with_request_api_version(version)
        .with_correlation_id(7)
        .with_client_id(Some("test".into()));
    let mut frame = BytesMut::new();
    header.encode(&mut frame, api.request_header_version(version)).unwrap();
    frame.put_slice(body);
    client.stream.write_u32(frame.len().try_into().unwrap()).await.unwrap();
    client.stream.write_all(&frame).await.unwrap();
    let response = client.frame().await;
    let mut response =
        response.unwrap_or_else(|| panic!("{api:?} {version} closed the connection"));
    let header = ResponseHeader::decode(&mut response, api.response_header_version(version));
    assert_eq!(header.unwrap().correlation_id, 7);
    response
}

/// Returns the response to a request at each of its versions.
async fn responses<R: Request>(client: &mut Client, request: &R) -> Vec<R::Response> {
    let mut responses = Vec::new();
    for version in R::VERSIONS.min..=R::VERSIONS.max {
        let mut body = BytesMut::new();
        request.encode(&mut body, version).unwrap();
        let mut bytes = exchange(client, R::KEY.try_into().unwrap(), version, &body).await;
        responses.push(R::Response::decode(&mut bytes, version).unwrap());
        assert!(bytes.is_empty(), "API {} version {version}", R::KEY);
    }
    responses
}

#[tokio::test]
async fn every_other_api_is_answered_on_a_connection_that_stays_open() {
    let server = Server::start().await;
    let mut client = server.client().await;
    let is_offered = |api: &ApiKey| highwater_protocol::ApiKey::try_from(*api as i16).is_ok();
    let mut answered = 0;
    for api in ApiKey::iter().filter(|api| !is_offered(api)) {
        for version in api.valid_versions().min..=api.valid_versions().max {
            // Zeros are empty arrays and strings in every version.
            let mut bytes = exchange(&mut client, api, version, &[0; 16]).await;
            let response = ResponseKind::decode(api, &mut bytes, version);
            assert!(response.is_ok() && bytes.is_empty(), "{api:?} {version}: {response:?}");
            answered += 1;
        }
    }
    assert!(answered > 70, "{answered}");
    assert!(client.call(0, &ApiVersionsRequest::default()).await.error_code.is_ok());
}

/// Checks that the response has an error entry for each entry of the request. Clients would treat a
/// response without entries as success.
#[tokio::test]
async fn each_entry_of_a_request_gets_the_error() {
    let server = Server::start().await;
    let client = &mut server.client().await;
    // This request exceeds the frame limit for unknown APIs.
    let acls = CreateAclsRequest::default().with_creations(vec![Default::default(); 3000]);
    for response in responses(client, &acls).await {
        assert_eq!(response.results.iter().filter(|one| one.error_code == 54).count(), 3000);
    }
    let filters = DeleteAclsRequest::default().with_filters(vec![Default::default(); 2]);
    for response in responses(client, &filters).await {
        assert_eq!(response.filter_results.iter().filter(|one| one.error_code == 54).count(), 2);
    }
    let entity = quotas::EntityData::default().with_entity_type("user".into());
    let entry = quotas::EntryData::default().with_ops(vec![Default::default(); 2]);
    let entries = vec![entry.with_entity(vec![entity.with_entity_name(None)]); 2];
    let quotas = AlterClientQuotasRequest::default().with_entries(entries);
    for response in responses(client, &quotas).await {
        let (code, entity) = (response.entries[1].error_code, &response.entries[1].entity[0]);
        assert_eq!((code, entity.entity_type.as_str(), &entity.entity_name), (35, "user", &None));
    }
    let users = AlterUserScramCredentialsRequest::default()
        .with_deletions(vec![scram::ScramCredentialDeletion::default().with_name("a".into())])
        .with_upsertions(vec![scram::ScramCredentialUpsertion::default().with_name("b".into())]);
    for response in responses(client, &users).await {
        let results = response.results.iter().map(|one| (one.user.as_str(), one.error_code));
        assert_eq!(results.collect::<Vec<_>>(), [("a", 35), ("b", 35)]);
    }
    let topics = vec![TopicPartitions::default().with_partitions(vec![4, 9])];
    let election = ElectLeadersRequest::default().with_topic_partitions(Some(topics));
    for response in responses(client, &election).await {
        let result = &response.replica_election_results[0].partition_result[1];
        assert_eq!((result.partition_id, result.error_code), (9, 35));
    }
    let ids = vec![StrBytes::from("g").into()];
    let groups = ConsumerGroupDescribeRequest::default().with_group_ids(ids);
    for response in responses(client, &groups).await {
        assert_eq!(
            (response.groups[0].group_id.as_str(), response.groups[0].error_code),
            ("g", 35)
        );
    }
}
