// Parses NAME=VALUE as users type it.

/**
 * Splits a text at its first `=`. Without one, the value is null.
 * @param {string} text
 * @returns {[string, string | null]}
 */
export function splitPair(text) {
  const at = text.indexOf("=");
  return at < 0 ? [text, null] : [text.slice(0, at), text.slice(at + 1)];
}

/**
 * Parses one NAME=VALUE per line, and skips blank lines. Names are trimmed. Throws at a line without a name or `=`.
 * @param {string} text
 * @returns {[string, string][]}
 */
export function parsePairs(text) {
  return text.split("\n").flatMap((line, index) => {
    if (line.trim() === "") return [];
    const [name, value] = splitPair(line);
    if (value == null || name.trim() === "") throw new Error(`line ${index + 1} is not NAME=VALUE: ${line}`);
    return [[name.trim(), value]];
  });
}

/**
 * Parses settings, one per line. Throws if a name occurs twice.
 * @param {string} text
 */
export function parseSettings(text) {
  const pairs = parsePairs(text);
  const twice = pairs.find(([name], index) => pairs.findIndex(([other]) => other === name) < index);
  if (twice) throw new Error(`${twice[0]} is set twice`);
  return Object.fromEntries(pairs.map(([name, value]) => [name, value.trim()]));
}
