// Usage: provider.js ADDRESS KEYS_FILE SECONDS. An OpenID provider that gives each client access tokens for "hark", which
// last that long. A client's secret is "secret". The first key of the file signs.

import { readFileSync } from "node:fs";
import Provider from "oidc-provider";

const [address, keysFile, seconds] = process.argv.slice(2);
const roles = { billing: ["writers"], guest: undefined };

const provider = new Provider(`http://${address}`, {
	jwks: JSON.parse(readFileSync(keysFile, "utf8")),
	clients: Object.keys(roles).map((id) => ({
		client_id: id,
		client_secret: "secret",
		grant_types: ["client_credentials"],
		redirect_uris: [],
		response_types: [],
	})),
	features: {
		clientCredentials: { enabled: true },
		devInteractions: { enabled: false },
		// With this, the provider also publishes its keys for encryption, as Keycloak does.
		encryption: { enabled: true },
		resourceIndicators: {
			defaultResource: () => "urn:hark",
			getResourceServerInfo: () => ({ audience: "hark", scope: "", accessTokenFormat: "jwt" }),
		},
	},
	extraTokenClaims: (_, token) => ({ roles: roles[token.clientId] }),
	ttl: { ClientCredentials: Number(seconds) },
});
const [host, port] = address.split(":");
provider.listen(Number(port), host);
