//! Accepts a bucket's setting in the JSON of `aws s3api` and `mc`. That JSON names lists in the plural, while a
//! configuration file has the names of S3's XML elements.

use serde_json::{Map, Value, json};

/// Each name in the JSON of `aws s3api`, with the name of its XML element.
const RENAMED: [(&str, &str); 18] = [
    ("AllowedHeaders", "AllowedHeader"),
    ("AllowedMethods", "AllowedMethod"),
    ("AllowedOrigins", "AllowedOrigin"),
    ("CORSRules", "CORSRule"),
    ("Events", "Event"),
    ("ExposeHeaders", "ExposeHeader"),
    ("FilterRules", "FilterRule"),
    ("LambdaFunctionArn", "CloudFunction"),
    ("LambdaFunctionConfigurations", "CloudFunctionConfiguration"),
    ("NoncurrentVersionTransitions", "NoncurrentVersionTransition"),
    ("QueueArn", "Queue"),
    ("QueueConfigurations", "QueueConfiguration"),
    ("Rules", "Rule"),
    ("Tags", "Tag"),
    ("TopicArn", "Topic"),
    ("TopicConfigurations", "TopicConfiguration"),
    ("Transitions", "Transition"),
    ("Type", "@xsi:type"),
];
/// The lists that XML wraps in an element: the name in the JSON, the wrapping element, and the items' element.
const WRAPPED: [(&str, &str, &str); 4] = [
    ("Grants", "AccessControlList", "Grant"),
    ("RoutingRules", "RoutingRules", "RoutingRule"),
    ("TagSet", "TagSet", "Tag"),
    ("TargetGrants", "TargetGrants", "Grant"),
];

/// Gives the fields of a setting the names of their XML elements. A field whose new name is taken keeps its
/// name, so that the setting is refused instead of losing one of the two fields.
pub(super) fn rename_fields(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(rename_fields),
        Value::Object(fields) => {
            fields.values_mut().for_each(rename_fields);
            for (name, element) in RENAMED {
                rename(fields, name, element);
            }
            for (name, wrapper, element) in WRAPPED {
                if let Some(items) = fields.get_mut(name).filter(|items| items.is_array()) {
                    let is_empty = *items == json!([]);
                    *items = if is_empty { json!({}) } else { json!({ element: items.take() }) };
                    rename(fields, name, wrapper);
                }
            }
            // `Key` is an object only in the filter of a notification rule.
            if fields.get("Key").is_some_and(Value::is_object) {
                rename(fields, "Key", "S3Key");
            }
        }
        _ => {}
    }
}

/// An empty list is left out, because XML has no element for it.
fn rename(fields: &mut Map<String, Value>, name: &str, element: &str) {
    if !fields.contains_key(element)
        && let Some(value) = fields.remove(name).filter(|value| *value != json!([]))
    {
        fields.insert(element.to_owned(), value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_get_the_names_of_their_elements() {
        let tag = json!({ "Key": "a", "Value": "b" });
        let both = json!({ "Rule": { "ID": "a" }, "Rules": [{ "ID": "b" }] });
        for (mut written, expected) in [
            (
                json!({ "Rules": [{ "Filter": { "And": { "Tags": [tag] } }, "Transitions": [] }] }),
                json!({ "Rule": [{ "Filter": { "And": { "Tag": [tag] } } }] }),
            ),
            (json!({ "TagSet": [tag] }), json!({ "TagSet": { "Tag": [tag] } })),
            (
                json!({ "Grants": [{ "Grantee": { "Type": "Group" } }] }),
                json!({ "AccessControlList": { "Grant": [{ "Grantee": { "@xsi:type": "Group" } }] } }),
            ),
            (
                json!({ "QueueConfigurations": [{ "Filter": { "Key": { "FilterRules": [tag] } } }] }),
                json!({ "QueueConfiguration": [{ "Filter": { "S3Key": { "FilterRule": [tag] } } }] }),
            ),
            (both.clone(), both),
        ] {
            for _ in 0..2 {
                rename_fields(&mut written);
                assert_eq!(written, expected);
            }
        }
    }
}
