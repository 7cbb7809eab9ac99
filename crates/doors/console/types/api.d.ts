// Short names for the types of the HTTP API. `npm run types` generates openapi.d.ts from the node's OpenAPI file, so a
// changed field fails the type check.

type Paths = import("./openapi.js").paths;
type Schemas = import("./openapi.js").components["schemas"];
type Json<Operation> = Operation extends { responses: { 200: { content: { "application/json": infer T } } } }
	? T
	: never;
type Get<Path extends keyof Paths> = Json<Paths[Path]["get"]>;
type QueryOf<Path extends keyof Paths> = Paths[Path]["get"] extends { parameters: { query?: infer Q } } ? Q : never;

declare namespace Api {
	type Whoami = Schemas["Whoami"];
	type Status = Schemas["StatusAnswer"];
	type Confinement = Schemas["Confinement"];
	type Node = Schemas["Node"];
	type Stats = Get<"/admin/stats">;
	type HistorySubject = QueryOf<"/admin/history">;
	type History = Get<"/admin/history">;
	type Connections = Get<"/admin/connections">;
	type Connection = Connections["connections"][number];

	type TopicFilter = QueryOf<"/admin/topics">;
	type Topics = Schemas["TopicsAnswer"];
	type TopicRates = Get<"/admin/rates">;
	type TopicNames = Schemas["TopicNamesAnswer"];
	type TopicSummary = Schemas["TopicSummary"];
	type Topic = Schemas["TopicAnswer"];
	type Mode = Topic["mode"];
	type NewTopic = Schemas["CreateTopicRequest"];
	type Settings = Schemas["ConfigRequest"];
	type Preview = Schemas["PreviewAnswer"];
	type Emptied = Schemas["EmptiedAnswer"];
	type Partition = Schemas["Partition"];
	type Progress = Get<"/admin/topics/{topic}/progress">;

	type Browse = QueryOf<"/topics/{topic}/browse">;
	type Page = Get<"/topics/{topic}/browse">;
	type Message = Page["records"][number];
	type Polled = Schemas["PollAnswer"];
	type Headers = Schemas["Headers"];
	type Publish = Schemas["PublishRequest"];
	type Receipt = Schemas["Receipt"] | Schemas["ScheduleReceipt"];
	type Record = Schemas["Record"];
	type Content = Pick<Record, "key" | "key_encoding" | "message" | "message_encoding" | "headers">;
	type Gap = Schemas["Gap"];
	type Unavailable = Schemas["Unavailable"];
	type ScheduledPage = Get<"/topics/{topic}/scheduled">;
	type Scheduled = ScheduledPage["messages"][number];

	type GroupFilter = QueryOf<"/admin/groups">;
	type Groups = Schemas["GroupsAnswer"];
	type Group = Schemas["Group"];
	type Queue = Schemas["Queue"];
	type QueueSettings = Schemas["QueueConfigRequest"];
	type QueueMessages = Schemas["QueueMessagesAnswer"];
	type QueueMessage = QueueMessages["messages"][number];
	type Position = Pick<QueueMessage, "partition" | "offset">;
	type Redriven = Schemas["RedriveAnswer"];

	type Transactions = Get<"/admin/transactions">;
	type Transaction = Transactions["transactions"][number];

	type MqttSessions = Schemas["MqttSessionsAnswer"];
	type MqttSessionSummary = Schemas["MqttSessionSummary"];
	type MqttSession = Schemas["MqttSessionAnswer"];
	type MqttDeleted = Schemas["MqttDeletedAnswer"];
	type MqttSessionQuery = Schemas["MqttSessionsRequest"];
	type MqttSessionsDeleted = Schemas["MqttSessionsDeletedAnswer"];
	type MqttRetainedMessage = Schemas["MqttRetainedMessage"];
	type MqttRetainedDeleted = Schemas["MqttRetainedDeletedAnswer"];
	type MqttTree = Schemas["MqttTreeAnswer"];
	type MqttRetained = Schemas["MqttRetainedAnswer"];

	type Users = Schemas["UsersAnswer"];
	type User = Schemas["User"];
	type Token = Schemas["Token"];
	type Rules = Schemas["AclsAnswer"];
	type Rule = Schemas["Acl"];
	type Quotas = Schemas["QuotasAnswer"];
	type QuotaValues = Schemas["QuotaValues"];
	type QuotaUsage = Schemas["QuotaUsageAnswer"];
}
