import js from "@eslint/js";
import globals from "globals";

/** Ways to turn a string into markup. The content security policy blocks them too, but only when the code runs. */
const MARKUP = "/^(innerHTML|outerHTML|insertAdjacentHTML|dangerouslySetInnerHTML|setHTMLUnsafe|srcdoc)$/";

/** What build.rs cannot join. It also trims lines, which would change a template that spans several. */
const UNJOINABLE = [
	"ImportDefaultSpecifier, ImportNamespaceSpecifier, ImportExpression, ExportDefaultDeclaration, ExportAllDeclaration",
	"ExportNamedDeclaration[declaration=null], ExportNamedDeclaration > [kind=let], TemplateElement[value.raw=/\\n/]",
].join();

export default [
	{ ignores: ["web/vendor"] },
	js.configs.recommended,
	{
		rules: {
			eqeqeq: ["error", "always", { null: "ignore" }],
			"max-lines": ["error", { max: 350, skipBlankLines: true, skipComments: true }],
			"no-eval": "error",
			"no-implied-eval": "error",
			"no-shadow": "error",
			"prefer-const": "error",
		},
	},
	{
		files: ["web/**"],
		languageOptions: { globals: { ...globals.browser, uPlot: "readonly" } },
		rules: {
			"no-restricted-syntax": [
				"error",
				{ selector: `Identifier[name=${MARKUP}]`, message: "Text must stay text." },
				{ selector: UNJOINABLE, message: "build.rs does not support this." },
			],
		},
	},
	// Tests run in Node.js, and pass functions to the browser.
	{ files: ["tests/**"], languageOptions: { globals: { ...globals.node, ...globals.browser } } },
];
