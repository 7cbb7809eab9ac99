//! The builder for one OpenAPI operation.

use http_api::schema::{group_name, node_name, topic_name, topic_selection};
use schemars::{JsonSchema, json_schema};
use serde_json::{Value, json};

use super::schemas::{describe_default, query_parameters, reference};

pub(super) const JSON: &str = "application/json";

pub(super) struct Operation {
    pub(super) method: &'static str,
    pub(super) path: &'static str,
    pub(super) json: Value,
}

/// Starts an operation for a route such as `GET /topics/{topic}/last`, with its path parameters and error response.
pub(super) fn op(route: &'static str, id: &str, summary: &str) -> Operation {
    let (method, path) = route.split_once(' ').unwrap();
    let errors = json!({"default": {"$ref": "#/components/responses/Error"}});
    let json = json!({"operationId": id, "summary": summary, "responses": errors});
    let variables = path
        .split('/')
        .filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'));
    let operation = Operation { method, path, json };
    let is_feed = path.ends_with("/stream") || path.ends_with("/ws");
    variables
        .map(|name| path_parameter(name, is_feed))
        .fold(operation, Operation::parameter)
}

fn path_parameter(name: &str, is_feed: bool) -> Value {
    let mut schema = json_schema!({"type": "string"});
    let mut description = format!("The {name} name.");
    match name {
        "topic" if is_feed => {
            topic_selection(&mut schema);
            description =
                "The topic name, or several names and patterns separated by commas.".into();
        }
        "topic" => topic_name(&mut schema),
        "group" => group_name(&mut schema),
        "id" => description = "The message id.".into(),
        "node" => {
            node_name(&mut schema);
            description = "The node's name, or its id in decimal or in binary after `0b`.".into();
        }
        _ => {}
    }
    json!({"name": name, "in": "path", "required": true, "description": description, "schema": schema})
}

/// Returns the security requirements: no login, any of the usual schemes, or one of `extra_schemes`.
pub(super) fn logins(extra_schemes: &[&str]) -> Value {
    let schemes = ["password", "token", "certificate"]
        .iter()
        .chain(extra_schemes);
    let requirements = schemes.map(|scheme| json!({*scheme: []}));
    std::iter::once(json!({})).chain(requirements).collect()
}

impl Operation {
    pub(super) fn describe(mut self, sentences: &[&str]) -> Self {
        self.json["description"] = sentences.join(" ").into();
        self
    }

    pub(super) fn security(mut self, requirements: Value) -> Self {
        self.json["security"] = requirements;
        self
    }

    pub(super) fn query<T: JsonSchema>(self) -> Self {
        let parameters = query_parameters::<T>();
        parameters.into_iter().fold(self, Self::parameter)
    }

    pub(super) fn request_header(mut self, name: &str, before: &str, description: &str) -> Self {
        let schema = reference::<String>();
        let header =
            json!({"name": name, "in": "header", "description": description, "schema": schema});
        let parameters = self.json["parameters"].as_array_mut().unwrap();
        let position = parameters.iter().position(|it| it["name"] == before);
        parameters.insert(position.unwrap(), header);
        self
    }

    fn parameter(mut self, parameter: Value) -> Self {
        match &mut self.json["parameters"] {
            Value::Array(parameters) => parameters.push(parameter),
            missing => *missing = json!([parameter]),
        }
        self
    }

    pub(super) fn body<T: JsonSchema>(self) -> Self {
        self.body_as(JSON, reference::<T>())
    }

    pub(super) fn body_as(mut self, content_type: &str, schema: Value) -> Self {
        self.json["requestBody"]["required"] = true.into();
        self.json["requestBody"]["content"][content_type]["schema"] = schema;
        self
    }

    /// Describes a JSON body that a client may send instead of the query. The body has the query's parameters and
    /// `more_fields`. The defaults are removed from the query parameters, because a generated client would send them in
    /// addition to the body.
    pub(super) fn query_in_body(mut self, more_fields: Value) -> Self {
        let mut fields = more_fields;
        let parameters = self.json["parameters"].as_array_mut().unwrap();
        for parameter in parameters.iter_mut().filter(|it| it["in"] == "query") {
            let mut field = parameter["schema"].clone();
            if let Some(description) = parameter.get("description") {
                field["description"] = description.clone();
            }
            describe_default((&mut field).try_into().unwrap());
            parameter["schema"]
                .as_object_mut()
                .unwrap()
                .remove("default");
            fields[parameter["name"].as_str().unwrap()] = field;
        }
        let schema = json!({"type": "object", "properties": fields});
        self.body_as(JSON, schema).body_is_optional()
    }

    pub(super) fn body_is_optional(mut self) -> Self {
        self.json["requestBody"]["required"] = false.into();
        self
    }

    pub(super) fn ok<T: JsonSchema>(self, description: &str) -> Self {
        self.status::<T>(200, description)
    }

    pub(super) fn ok_either<A: JsonSchema, B: JsonSchema>(self, description: &str) -> Self {
        let schema = json!({"oneOf": [reference::<A>(), reference::<B>()]});
        self.response(200, description, &[(JSON, schema)])
    }

    pub(super) fn status<T: JsonSchema>(self, status: u16, description: &str) -> Self {
        self.response(status, description, &[(JSON, reference::<T>())])
    }

    pub(super) fn response(
        mut self,
        status: u16,
        description: &str,
        content: &[(&str, Value)],
    ) -> Self {
        let response = &mut self.json["responses"][status.to_string()];
        response["description"] = description.into();
        for (content_type, schema) in content {
            response["content"][content_type]["schema"] = schema.clone();
        }
        self
    }

    pub(super) fn response_header(mut self, name: &str, description: &str) -> Self {
        let header = json!({"description": description, "schema": reference::<String>()});
        self.json["responses"]["200"]["headers"][name] = header;
        self
    }
}
