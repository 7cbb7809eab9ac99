import js from "@eslint/js";
import globals from "globals";

/** Ways to turn a string into markup. The content security policy blocks them too, but only when the code runs. */
const MARKUP = "/^(innerHTML|outerHTML|insertAdjacentHTML|dangerouslySetInnerHTML|setHTMLUnsafe|srcdoc)$/";

export default [
	{ ignores: ["web/vendor"] },
	js.configs.recommended,
	{
		rules: {
			eqeqeq: ["error", "always", { null: "ignore" }],
			"max-lines": ["error", 350],
			"no-eval": "error",
			"no-implied-eval": "error",
			"no-restricted-syntax": ["error", { selector: `Identifier[name=${MARKUP}]`, message: "Text must stay text." }],
			"no-shadow": "error",
			"prefer-const": "error",
		},
	},
	{ files: ["web/**"], languageOptions: { globals: { ...globals.browser, uPlot: "readonly" } } },
	// Tests run in Node.js, and pass functions to the browser.
	{ files: ["tests/**"], languageOptions: { globals: { ...globals.node, ...globals.browser } } },
];
