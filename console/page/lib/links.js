// Links to a record and to a search. They are in the URL's fragment, which a browser sends to no server.

/**
 * Returns the link to a record.
 * @param {{ topic: string, partition: number, offset: number }} record
 */
export function recordLink({ topic, partition, offset }) {
  return `#/topics/${encodeURIComponent(topic)}/${partition}/${offset}`;
}

/**
 * Returns the link to a search. Empty fields are left out.
 * @param {string} topic
 * @param {Record<string, string>} fields
 */
export function searchLink(topic, fields) {
  const query = String(new URLSearchParams(Object.entries(fields).filter(([, value]) => value !== "")));
  return `#/topics/${encodeURIComponent(topic)}${query && `?${query}`}`;
}

/**
 * Splits a fragment into the parts of its path and its query.
 * @param {string} hash
 */
export function parseLink(hash) {
  const [path = "", ...query] = hash.split("?");
  return { parts: path.split("/").slice(1).map(decoded), query: new URLSearchParams(query.join("?")) };
}

/** @param {string} part */
function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    // A link that was typed or cut off may have a lone percent sign.
    return part;
  }
}
