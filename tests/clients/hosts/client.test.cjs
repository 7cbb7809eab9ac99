// An application's test for Jest, with its default settings.

const { Hark, InvalidError } = require("hark-client");

test("the client loads as CommonJS, and ends cleanly", async () => {
	const hark = new Hark();
	const messages = await hark.subscribe(process.env.TOPIC);
	await hark.producer(process.env.TOPIC).send(Uint8Array.of(104, 105));
	expect((await messages.next()).value.text).toBe("hi");

	await hark.close();
	await expect(hark.last(process.env.TOPIC)).rejects.toBeInstanceOf(InvalidError);
}, 60_000);
