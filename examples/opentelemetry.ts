/**
 * Reports keyval's calls as OpenTelemetry spans. Copy this file into your project, and call it before `connect`:
 *
 *     const provider = new NodeTracerProvider({ spanProcessors });
 *     provider.register({ contextManager: traceKeyval(provider.getTracer('keyval')) });
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { tracingChannel } from 'node:diagnostics_channel';
import {
  type Attributes,
  type Context,
  type ContextManager,
  ROOT_CONTEXT,
  type Span,
  SpanKind,
  SpanStatusCode,
  type Tracer,
  trace,
} from '@opentelemetry/api';

interface Call {
  readonly name: string;
  readonly attributes: Attributes;
  /** True for a run of `lead`, `schedule` or `distribute`, which starts its own trace. */
  readonly root: boolean;
  readonly error?: unknown;
}

/**
 * Starts tracing, and returns the context manager for the SDK. A tracing channel needs the manager's storage to make a
 * span the parent of the work in a callback, and the SDK's own manager does not expose it.
 */
export function traceKeyval(tracer: Tracer): ContextManager {
  const storage = new AsyncLocalStorage<Context>();
  const active = (): Context => storage.getStore() ?? ROOT_CONTEXT;
  const spans = new WeakMap<Call, Span>();
  const calls = tracingChannel<Call, Context>('keyval:call');

  calls.start.bindStore(storage, (call) => {
    const { name, attributes, root } = call;
    const outer = trace.getSpanContext(active());
    const links = root && outer ? [{ context: outer }] : [];
    const kind = root ? SpanKind.INTERNAL : SpanKind.CLIENT;
    const span = tracer.startSpan(name, { kind, attributes, root, links }, active());
    spans.set(call, span);
    return trace.setSpan(active(), span);
  });
  calls.error.subscribe((call) => {
    const { error: thrown } = call as Call;
    const error: Error & { code?: unknown } = thrown instanceof Error ? thrown : new Error(String(thrown));
    // The message and the stack can contain keys. If yours are not sensitive, add `span.recordException(error)`.
    spans
      .get(call as Call)
      ?.setAttribute('error.type', typeof error.code === 'string' ? error.code : error.name)
      .setStatus({ code: SpanStatusCode.ERROR })
      .end();
    spans.delete(call as Call);
  });
  calls.asyncEnd.subscribe((call) => spans.get(call as Call)?.end());

  const manager: ContextManager = {
    active,
    with: (context, run, self, ...args) => storage.run(context, () => run.apply(self, args)),
    bind: (context, target) =>
      typeof target === 'function' ? storage.run(context, () => AsyncLocalStorage.bind(target as never)) : target,
    enable: () => manager,
    disable: () => manager,
  };
  return manager;
}
