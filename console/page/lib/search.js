// A search of a topic from the client's side: the broker does one bounded step per request, and this keeps the position.

/**
 * @typedef {{ text: string, bytes: number, hex?: boolean, cut?: boolean, decode_error?: string,
 *   decoded?: { format: string, schema: string, type_name?: string, json: string, cut: boolean } }} Text
 * @typedef {{ partition: number, start: number, end?: number }} Range
 * @typedef {{ partition: number, offset: number, time_ms: number, slot: number, key: Text | null, value: Text | null,
 *   headers: { name: string, value: Text | null }[], headers_left_out: number, transaction?: string }} FoundRecord
 * @typedef {{ records: FoundRecord[], remaining: Range[], tail: Range[], searched: number, unreadable_batches: number,
 *   decode_error?: string }} Step
 * @typedef {{ key?: string, exact_key?: boolean, value?: string, header_name?: string, header_value?: string,
 *   oldest_first?: boolean, partition?: number, offset?: number, time_ms?: number, ranges?: Range[], limit?: number,
 *   bytes?: number }} Request
 */

export class Search {
  #send;
  #request;
  /** Offsets searched so far. */
  searched = 0;
  /** Offsets to search in all; known after the first step. */
  total = 0;
  isComplete = false;
  hasUnreadable = false;
  /** Why records with a schema were searched only as bytes; empty if none was. */
  decodeError = "";
  /** @type {Range[]} Where the records begin that were produced after the first step. */
  tail = [];

  /**
   * @param {(request: Request) => Promise<Step>} send
   * @param {Request} request
   */
  constructor(send, request) {
    this.#send = send;
    this.#request = request;
  }

  /**
   * Does one step, and returns at most `limit` records. A step that is aborted leaves the position as it was.
   * @param {number} limit
   * @param {AbortSignal} signal
   */
  async step(limit, signal) {
    const step = await this.#send({ ...this.#request, limit });
    signal.throwIfAborted();
    if (step.tail.length > 0) this.tail = step.tail;
    this.#request = this.#over(step.remaining);
    this.searched += step.searched;
    this.total = step.remaining.reduce((sum, range) => sum + (range.end ?? range.start) - range.start, this.searched);
    this.isComplete = step.remaining.length === 0;
    this.hasUnreadable ||= step.unreadable_batches > 0;
    this.decodeError ||= step.decode_error ?? "";
    return step.records;
  }

  /**
   * Does steps until `count` records are found or the search is complete. Calls `found` after each step.
   * @param {number} count
   * @param {AbortSignal} signal
   * @param {(records: FoundRecord[]) => void} found
   */
  async page(count, signal, found) {
    for (let left = count; left > 0 && !this.isComplete; ) {
      const records = await this.step(left, signal);
      left -= records.length;
      found(records);
    }
  }

  /**
   * Returns a search with the same filters over other offsets.
   * @param {Range[]} ranges
   */
  over(ranges) {
    return new Search(this.#send, this.#over(ranges));
  }

  /** @param {Range[]} ranges */
  #over(ranges) {
    return { ...this.#request, partition: undefined, offset: undefined, time_ms: undefined, ranges };
  }
}

/**
 * Returns the smallest range of each partition that has all these records.
 * @param {{ partition: number, offset: number }[]} records
 * @returns {Range[]}
 */
export function spans(records) {
  return [...new Set(records.map((record) => record.partition))].map((partition) => {
    const offsets = records.filter((record) => record.partition === partition).map((record) => record.offset);
    return { partition, start: Math.min(...offsets), end: Math.max(...offsets) + 1 };
  });
}
