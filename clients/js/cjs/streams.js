"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.readEvents = readEvents;
exports.openSocket = openSocket;
const connection_js_1 = require("./connection.js");
const SOCKET_BUFFER_MAX = 4 << 20;
async function* readEvents(response, server) {
    const reader = (response.body).getReader();
    const decoder = new TextDecoder();
    let partial = "";
    let fields = {};
    for (;;) {
        const { done, value } = await reader.read().catch((cause) => Promise.reject((0, connection_js_1.unreachable)(server, cause)));
        if (done)
            return;
        const lines = decoder.decode(value, { stream: true }).split("\n");
        lines[0] = partial + lines[0];
        partial = lines.pop() ?? "";
        const frames = [];
        for (const line of lines) {
            const colon = line.indexOf(": ");
            if (colon > 0)
                fields[line.slice(0, colon)] = line.slice(colon + 2);
            if (line !== "")
                continue;
            const { id, event = "record", data } = fields;
            const content = data && JSON.parse(data);
            frames.push({ [event]: content?.[event] ?? content, cursor: id });
            fields = {};
        }
        yield frames;
    }
}
async function openSocket({ server, authorization }, topic, query, signal) {
    if (authorization.startsWith("Basic ") || signal.aborted)
        return undefined;
    const token = authorization.replace("Bearer ", "") || undefined;
    const socket = new WebSocket(server.replace(/^http/, "ws") + (0, connection_js_1.topicPath)(topic, "ws", { ...query, access_token: token }));
    let texts = [];
    let buffered = 0;
    let isClosed = false;
    let wake = () => { };
    const close = () => {
        isClosed = true;
        socket.onmessage = null;
        socket.close();
        wake();
    };
    signal.addEventListener("abort", close);
    socket.onclose = close;
    socket.onerror = close;
    socket.onopen = () => wake();
    socket.onmessage = ({ data }) => {
        texts.push(data);
        buffered += data.length;
        if (buffered > SOCKET_BUFFER_MAX && JSON.parse(data).cursor)
            close();
        wake();
    };
    const woken = () => new Promise((resolve) => {
        wake = resolve;
    });
    await woken();
    if (isClosed)
        return undefined;
    return (async function* () {
        while (texts.length > 0 || !isClosed) {
            if (texts.length === 0)
                await woken();
            const frames = texts.map((text) => JSON.parse(text));
            texts = [];
            buffered = 0;
            yield frames;
        }
    })();
}
