// Indents JSON without converting it: a parsed value would lose digits of large numbers, repeated keys and their order.

/** Deeper levels are not indented further, so that the result stays about as long as the text. */
const INDENT_MAX = 16;

const TOKEN = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;

/**
 * Returns an indented JSON object or array in pieces; null for any other text.
 * @param {string} text
 * @returns {{ kind: "name" | "string" | "literal" | "plain", text: string }[] | null}
 */
export function indentJson(text) {
  if (!/^\s*[[{]/.test(text)) return null;
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  const tokens = text.match(TOKEN) ?? [];
  let depth = 0;
  const newline = () => `\n${"  ".repeat(Math.min(depth, INDENT_MAX))}`;
  return tokens.map((token, index) => {
    if (token.startsWith('"')) return { kind: tokens[index + 1] === ":" ? "name" : "string", text: token };
    if (token === "{" || token === "[") {
      depth += 1;
      return { kind: "plain", text: token + newline() };
    }
    if (token === "}" || token === "]") {
      depth -= 1;
      return { kind: "plain", text: newline() + token };
    }
    if (token === ",") return { kind: "plain", text: token + newline() };
    if (token === ":") return { kind: "plain", text: ": " };
    return /^[[{]/.test(token) ? { kind: "plain", text: token.replace(/\s+/, "") } : { kind: "literal", text: token };
  });
}
