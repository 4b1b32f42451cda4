import js from "@eslint/js";
import globals from "globals";

// Patterns are relative to the repository root. xtask/src/lint/javascript.rs has the same directory for tsc.
const page = ["console/page/**"];

export default [
  js.configs.recommended,
  { linterOptions: { reportUnusedDisableDirectives: "error" } },
  { files: page, languageOptions: { globals: globals.browser } },
  { ignores: page, languageOptions: { globals: globals.nodeBuiltin } },
  // Browser tests run in Node, and send functions to the page.
  { files: ["console/browser/**"], languageOptions: { globals: globals.browser } },
  { files: ["**/*.cjs"], ignores: page, languageOptions: { globals: globals.node } },
];
