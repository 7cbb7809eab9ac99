//! Derives schemas and query parameters from Rust types.

use http_api::schema::NULLABLE;
use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, Transform as _};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// The named schemas of the document, each with an example.
pub(super) struct Components(SchemaGenerator);

impl Components {
    pub(super) fn new() -> Self {
        Self(generator())
    }

    /// Adds the schema of `T`, and returns its example for use in other examples. Panics unless the example survives
    /// a round trip through `T`.
    pub(super) fn add<'a, T>(&mut self, example: &'a Value) -> Value
    where
        T: JsonSchema + Serialize + Deserialize<'a>,
    {
        let name = T::schema_name();
        let round_trip = T::deserialize(example).and_then(serde_json::to_value);
        assert_eq!(round_trip.as_ref().ok(), Some(example), "{name}");
        self.0.subschema_for::<T>();
        self.0.definitions_mut()[&*name]["example"] = example.clone();
        example.clone()
    }

    pub(super) fn into_definitions(mut self) -> Map<String, Value> {
        let mut definitions = self.0.take_definitions(false);
        for (name, schema) in &mut definitions {
            assert!(schema["example"].is_object(), "{name} has no example");
            RecursiveTransform(normalize).transform(schema.try_into().unwrap());
            RecursiveTransform(describe_default).transform(schema.try_into().unwrap());
        }
        definitions
    }
}

/// Returns a reference to the schema of `T`, or the schema itself if `T` is inlined.
pub(super) fn reference<T: JsonSchema>() -> Value {
    generator().subschema_for::<T>().to_value()
}

pub(super) fn query_parameters<T: JsonSchema>() -> Vec<Value> {
    let mut schema = SchemaSettings::draft2020_12()
        .into_generator()
        .into_root_schema_for::<T>();
    RecursiveTransform(normalize).transform(&mut schema);
    let schema = schema.to_value();
    let mut fields = Vec::from_iter(schema["properties"].as_object().unwrap().clone());
    // Restore the declaration order of the fields, because generated clients have positional arguments. `properties` is
    // sorted by name, but the `required` list of the serialized form is in declaration order.
    let serialized = generator().into_root_schema_for::<T>().to_value();
    let position = |name: &str| required(&serialized).iter().position(|it| it == name);
    fields.sort_by_key(|(name, _)| position(name).unwrap_or(usize::MAX));
    let parameter = |(name, mut field): (String, Value)| {
        let description = field.as_object_mut().unwrap().remove("description");
        let is_required = required(&schema).contains(&json!(name));
        let mut parameter =
            json!({"name": name, "in": "query", "required": is_required, "schema": field});
        if let Some(description) = description {
            parameter["description"] = description;
        }
        parameter
    };
    fields.into_iter().map(parameter).collect()
}

/// Returns a generator for the serialized form, in which a field is required unless it may be skipped.
fn generator() -> SchemaGenerator {
    let mut settings = SchemaSettings::draft2020_12().for_serialize();
    settings.definitions_path = "/components/schemas".into();
    settings.into_generator()
}

fn required(schema: &Value) -> &[Value] {
    schema["required"].as_array().map_or(&[], Vec::as_slice)
}

/// Rewrites a schema that `schemars` derived into the form of the published OpenAPI document, so that clients generated
/// from the document keep their types.
fn normalize(schema: &mut Schema) {
    // Formats such as `uint32` are not standard, and would change the integer types of generated clients.
    if schema.get("format").is_some_and(|it| it != "password") {
        schema.remove("format");
    }
    if let Some(variants) = schema.remove("anyOf") {
        schema.insert("oneOf".into(), variants);
    }
    if let Some(Value::String(text)) = schema.get_mut("description") {
        let unlinked = text.replace("[`", "`").replace("`]", "`");
        *text = unlinked.replace('\n', " ");
    }

    let mut required = required(schema.as_value()).to_vec();
    let Some(Value::Object(properties)) = schema.get_mut("properties") else {
        return;
    };
    for (name, property) in properties {
        let property = property.as_object_mut().unwrap();
        // A field with a default is optional: clients may omit it, and so may earlier releases of the server.
        if property.contains_key("default") {
            required.retain(|it| it != name);
        }
        if property.remove(NULLABLE).is_none() && !required.contains(&json!(name)) {
            remove_null(property);
        }
    }

    if required.is_empty() {
        schema.remove("required")
    } else {
        schema.insert("required".into(), required.into())
    };
}

/// Moves a field's default into its description, because client generators assume that a field with a default is always
/// present.
pub(super) fn describe_default(schema: &mut Schema) {
    let Some(default) = schema.remove("default") else {
        return;
    };
    let default = default.to_string().replace('"', "");
    let before = schema.get("description").and_then(Value::as_str);
    let text = format!("{} Defaults to `{default}`.", before.unwrap_or_default());
    schema.insert("description".into(), text.trim_start().into());
}

fn remove_null(property: &mut Map<String, Value>) {
    if let Some(Value::Array(mut variants)) = property.remove("anyOf") {
        property.append(variants[0].as_object_mut().unwrap());
    }
    if let Some(Value::Array(values)) = property.get_mut("enum") {
        values.retain(|it| !it.is_null());
    }
    if let Some(Value::Array(types)) = property.get_mut("type") {
        types.retain(|it| it != "null");
        if let [only] = &types[..] {
            property["type"] = only.clone();
        }
    }
    property.retain(|_, value| !value.is_null());
}
