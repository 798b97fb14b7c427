/** The building blocks that all views share: a page, a section, badges, notices and tables. */
import type { ComponentChildren, VNode } from 'preact';
import { useEffect } from 'preact/hooks';
import { printable } from '../../base/printable.ts';
import type { ApiError } from './api.ts';
import { escapeText } from './escape.ts';
import { formatTime } from './format.ts';
import type { Polled } from './poll.ts';

export type Tone = 'neutral' | 'info' | 'ok' | 'warning' | 'danger';

interface Titled {
  readonly title: string;
  /** Controls that appear beside the title. */
  readonly actions?: ComponentChildren;
  readonly children?: ComponentChildren;
}

/** The frame of a view. It also sets the title of the browser's tab. */
export function Page({ title, actions, children }: Titled): VNode {
  useEffect(() => {
    document.title = `${title} · keyval`;
  }, [title]);
  return (
    <>
      <div class="heading">
        <h1>{title}</h1>
        {actions && <div class="actions">{actions}</div>}
      </div>
      {children}
    </>
  );
}

export function Card({ title, actions, children }: Titled): VNode {
  return (
    <section class="card">
      <div class="heading">
        <h2>{title}</h2>
        {actions && <div class="actions">{actions}</div>}
      </div>
      {children}
    </section>
  );
}

/** Shows a key, a label or a client's name. Control characters, invisible characters and invalid bytes appear as escapes. */
export function UserText({ text }: { readonly text: string }): VNode {
  return <bdi class="user-text">{escapeText(text)}</bdi>;
}

export function Badge({ tone = 'neutral', children }: { readonly tone?: Tone; children: ComponentChildren }): VNode {
  return <span class={`badge ${tone}`}>{children}</span>;
}

export function Notice({ tone, children }: { readonly tone: Tone; readonly children: ComponentChildren }): VNode {
  return (
    <div class={`notice ${tone}`} role={tone === 'danger' ? 'alert' : 'status'}>
      {children}
    </div>
  );
}

export function ErrorNotice({ error }: { readonly error: ApiError | null }): VNode | null {
  if (error === null) return null;
  return (
    <Notice tone="danger">
      <strong>Error:</strong> {printable(error.message)} <code class="hint">({error.code})</code>
    </Notice>
  );
}

export function Empty({ children }: { readonly children: ComponentChildren }): VNode {
  return <p class="empty">{children}</p>;
}

interface TableProps {
  readonly label: string;
  /** The heading of each column, alone or with its CSS class. */
  readonly columns: readonly (string | VNode | readonly [heading: string, className: string])[];
  /** The rows. */
  readonly children: ComponentChildren;
}

/** A table that scrolls sideways, also by keyboard, if the screen is too narrow for it. */
export function Table({ label, columns, children }: TableProps): VNode {
  const headings = columns.map((column) => (Array.isArray(column) ? column : [column]));
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must be able to focus a region to scroll it
    <section class="scroll" aria-label={label} tabIndex={0}>
      <table>
        <thead>
          <tr>
            {headings.map(([heading, className], index) => (
              <th key={index} scope="col" class={className}>
                {heading}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>{children}</tbody>
      </table>
    </section>
  );
}

/** A list of named values, such as the size and revision of a key. */
export function Properties({
  values,
  class: css,
}: {
  values: Record<string, ComponentChildren>;
  class: string;
}): VNode {
  return (
    <dl class={css}>
      {Object.entries(values).map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

/** Renders polled data. If it could not be reloaded, the last data stays visible and is marked as stale. */
export function Live<T>({ polled, children }: { polled: Polled<T>; children: (data: T) => ComponentChildren }): VNode {
  const { data, error, isStale, loadedAtMs } = polled;
  if (data === undefined || error?.code === 'KV_FORBIDDEN')
    return error === null ? <Empty>Loading…</Empty> : <ErrorNotice error={error} />;
  return (
    <div class={isStale ? 'live stale' : 'live'}>
      {isStale && (
        <Notice tone="warning">
          <strong>Stale data from {formatTime(loadedAtMs)}:</strong>{' '}
          {printable(error?.message ?? 'the node is slow to reply')}. Retrying…
        </Notice>
      )}
      {children(data)}
    </div>
  );
}
