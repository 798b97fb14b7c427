/**
 * Sends requests to the HTTP API of the node that served the page. The credentials exist only in this object.
 *
 * A reload therefore needs a new login. A cookie would need sessions that all nodes share and can revoke, and the
 * browser would also send it to other ports of the same host.
 */

const TIMEOUT_MS = 15_000;

/** A failed request. `status` is 0 if no response arrived. */
export class ApiError extends Error {
  readonly status: number;
  /** A keyval error code. If the response has none, it is KV_UNAUTHORIZED for status 401, or else KV_UNREACHABLE. */
  readonly code: string;

  constructor(status: number, code: string, message: string) {
    super(message);
    this.status = status;
    this.code = code;
  }
}

export interface RequestOptions {
  readonly method?: 'GET' | 'HEAD' | 'PUT' | 'POST' | 'DELETE';
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array<ArrayBuffer>;
  readonly signal?: AbortSignal;
  /** The time limit for the request, including its response body. */
  readonly timeoutMs?: number;
}

export interface Credentials {
  /** The user's name, or an empty string if `password` is the cluster's secret. */
  readonly name: string;
  readonly password: string;
}

export class Api {
  readonly #headers: Readonly<Record<string, string>>;
  readonly #onUnauthorized: (error: ApiError) => void;

  /** `onUnauthorized` is called whenever the node rejects the credentials. */
  constructor(credentials: Credentials | null, onUnauthorized: (error: ApiError) => void) {
    // With X-Requested-With, a 401 has no Basic challenge, which would open the browser's own login dialog.
    this.#headers = { 'X-Requested-With': 'keyval', ...(credentials && { Authorization: basic(credentials) }) };
    this.#onUnauthorized = onUnauthorized;
  }

  /**
   * Sends a request. `path` is relative to the API's root, as in `kv?key=a`. Returns the response if its status is below
   * 400.
   * @throws ApiError for any other status, and if the node cannot be reached.
   */
  async request(path: string, options: RequestOptions = {}): Promise<Response> {
    const { method = 'GET', headers, body = null, signal, timeoutMs = TIMEOUT_MS } = options;
    const response = await fetch(`../${path}`, {
      method,
      body,
      headers: { ...headers, ...this.#headers },
      cache: 'no-store',
      redirect: 'error',
      signal: AbortSignal.any([AbortSignal.timeout(timeoutMs), ...(signal ? [signal] : [])]),
    }).catch(() => Promise.reject(errorWithoutBody(0, method)));
    if (response.status < 400) return response;
    const failure = (await response.json().catch(() => null)) as { code?: string; message?: string } | null;
    const error =
      typeof failure?.code === 'string'
        ? new ApiError(response.status, failure.code, `${failure.message}`)
        : errorWithoutBody(response.status, method);
    if (response.status === 401) this.#onUnauthorized(error);
    throw error;
  }

  /**
   * Sends a request and returns its parsed JSON response.
   * @throws ApiError as `request` does, and if the response is incomplete or not JSON.
   */
  async json<T>(path: string, options: RequestOptions = {}): Promise<T> {
    const response = await this.request(path, options);
    return (response.json() as Promise<T>).catch(() => Promise.reject(errorWithoutBody(0, options.method ?? 'GET')));
  }
}

function basic({ name, password }: Credentials): string {
  const bytes = new TextEncoder().encode(`${name}:${password}`);
  return `Basic ${btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(''))}`;
}

function errorWithoutBody(status: number, method: string): ApiError {
  // The first 401 closes the view, which aborts its other requests, possibly between their status and their body.
  if (status === 401) return new ApiError(status, 'KV_UNAUTHORIZED', 'the login was rejected; log in again');
  const problem = status === 0 ? 'the node does not reply' : `the request failed with HTTP status ${status}`;
  const outcome = method === 'GET' || method === 'HEAD' ? '' : '; the change may or may not have taken effect';
  return new ApiError(status, 'KV_UNREACHABLE', problem + outcome);
}
