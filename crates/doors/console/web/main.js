// Starts the console.

import { startSession } from "./api/session.js";
import { App } from "./app/app.js";
import { h, render } from "./vendor/preact.js";

startSession();
render(h(App, null), /** @type {HTMLElement} */ (document.getElementById("app")));
