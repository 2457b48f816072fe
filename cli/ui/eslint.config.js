import js from "@eslint/js";
import ts from "typescript-eslint";

const globals = { console: "readonly", document: "readonly", process: "readonly", URL: "readonly" };

export default [js.configs.recommended, ...ts.configs.strict, { files: ["test/*"], languageOptions: { globals } }];
