/** Reads server-sent events, and checks their data against the OpenAPI document. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { get, type IncomingMessage, type RequestOptions } from 'node:http';
import { get as getOverTls } from 'node:https';
import type { ExecutionContext } from 'ava';
import { until } from '../../../tools/until.ts';
import { description, fits } from '../../helpers/http.ts';

type Json = ReturnType<typeof JSON.parse>;

export class EventReader {
  readonly response: IncomingMessage;
  readonly events: { readonly name: string; readonly id: string | undefined; readonly data: Json }[] = [];
  readonly closed: Promise<void>;
  #rest = '';

  static async open(
    t: ExecutionContext,
    url: string,
    options: RequestOptions & { ca?: Buffer } = {},
  ): Promise<EventReader> {
    const request = (url.startsWith('https') ? getOverTls : get)(url, { agent: false, ...options });
    t.teardown(() => void request.destroy());
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    request.on('error', () => undefined);
    assert.equal(response.statusCode, 200);
    return new EventReader(response, url.includes('/channel') ? 'SubscriptionUpdate' : 'WatchUpdate');
  }

  private constructor(response: IncomingMessage, schema: string) {
    this.response = response;
    this.closed = new Promise((resolve) => response.on('error', () => undefined).on('close', resolve));
    response.setEncoding('utf8').on('data', (text: string) => {
      const blocks = (this.#rest + text).split('\n\n');
      this.#rest = blocks.pop() as string;
      for (const block of blocks) if (!block.startsWith(':')) this.#add(block, schema);
    });
  }

  #add(block: string, schema: string): void {
    const fields = Object.fromEntries(block.split('\n').map((line) => line.split(/: (.*)/s, 2)));
    const data = JSON.parse(fields.data);
    const isError = fields.event === 'error';
    assert(fits(data, description.components.schemas[isError ? 'Error' : schema]), fields.data);
    assert.deepEqual([fields.event, fields.id], isError ? ['error', undefined] : [data.type, data.cursor]);
    this.events.push({ name: fields.event, id: fields.id, data });
  }

  get names(): string[] {
    return this.events.map(({ name }) => name);
  }

  get changes(): Json[] {
    return this.events.flatMap(({ data }) => data.events ?? []);
  }

  get messages(): Json[] {
    return this.events.filter(({ name }) => name === 'message').map(({ data }) => data);
  }

  get lastId(): string {
    return this.events.findLast(({ id }) => id !== undefined)?.id ?? '';
  }

  async live(): Promise<this> {
    await until(() => this.names.includes('live'));
    return this;
  }

  async synced(): Promise<this> {
    await until(() => this.names.includes('synced'));
    return this;
  }
}
