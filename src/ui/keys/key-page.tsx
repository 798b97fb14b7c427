/** The live view of one key, from which it can be downloaded, edited and deleted. */

import type { VNode } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import type { LockStateDocument } from '../../documents/lock-json.ts';
import type { ApiError } from '../shared/api.ts';
import { Card, Empty, Live, Notice, Page, UserText } from '../shared/page.tsx';
import { toApiError, useDocument } from '../shared/poll.ts';
import { withQuery } from '../shared/query.ts';
import { linkTo, navigate } from '../shared/route.ts';
import { may, useSession } from '../shared/session.ts';
import { ConfirmChange } from './confirm-change.tsx';
import { isEditable, useEditSlot } from './edit.tsx';
import { History, useHistory } from './history.tsx';
import { deleteKey, downloadKey, isConflict, type StoredKey } from './key-requests.ts';
import { folderOf, shortenKey } from './key-text.ts';
import { Breadcrumbs, Ephemeral, linkToPrefix, WriteError } from './parts.tsx';
import { defaultFormat, type Format, formatsOf, KeyProperties, useStoredKey, Value } from './value.tsx';

const LOCK_RELOAD_MS = 2000;
/** The kinds of lock whose holder has an ephemeral key. */
const EPHEMERAL_KINDS: readonly string[] = ['registration', 'barrier', 'leader'];

interface KeyPageProps {
  readonly name: string;
  /** The format in the URL, if any. */
  readonly format: string | undefined;
}

export function KeyPage({ name, format }: KeyPageProps): VNode {
  const { api, user } = useSession();
  const polled = useStoredKey(name);
  /** The state of the key that the open confirmation is about. Live updates do not change it. */
  const [deleting, setDeleting] = useState<StoredKey | null>(null);
  const [isDownloading, setDownloading] = useState(false);
  const [error, setError] = useState<ApiError | null>(null);
  const { data } = polled;
  const history = useHistory(name, data);
  const mayWrite = may(user, 'write', name);
  const listedRights = { ...user, truncated: false };
  const maySeeLock = may(listedRights, 'lock', name) || may(listedRights, 'admin', name);
  const hasDraft = useEditSlot(name).get() !== undefined;

  const onDownload = (): void => {
    if (isDownloading) return;
    setError(null);
    setDownloading(true);
    downloadKey(api, name)
      .catch((failure) => setError(toApiError(failure)))
      .finally(() => setDownloading(false));
  };
  const onDelete = async ({ revision, ttlMs }: StoredKey): Promise<void> => {
    setError(null);
    try {
      await deleteKey(api, name, revision);
      if (history.data?.recording && ttlMs === undefined) polled.refresh();
      else navigate(linkToPrefix(folderOf(name)), { replace: true });
    } catch (failure) {
      setError(toApiError(failure));
      polled.refresh();
    }
  };
  const actions = data && (
    <>
      <button type="button" aria-disabled={isDownloading} onClick={onDownload}>
        {isDownloading ? 'Downloading…' : 'Download'}
      </button>
      {mayWrite && isEditable(data) && (
        <a class="button" href={linkTo('keys/edit', { key: name })}>
          Edit
        </a>
      )}
      {mayWrite && (
        <button type="button" class="danger" onClick={() => setDeleting(data)}>
          Delete
        </button>
      )}
    </>
  );
  return (
    <Page title="Key" actions={actions}>
      <Breadcrumbs path={name} />
      {isConflict(error) ? (
        data && (
          <Notice tone="danger">
            <strong>The key was not deleted, because it has changed.</strong> Check its current value below, and delete
            it again if you still want to.
          </Notice>
        )
      ) : (
        <WriteError name={name} error={error} />
      )}
      {hasDraft && mayWrite && (
        <Notice tone="info">
          You have an unsaved draft of this key. <a href={linkTo('keys/edit', { key: name })}>Continue editing</a>
        </Notice>
      )}
      {data && maySeeLock && error?.code !== 'KV_FENCED' && <EphemeralCheck name={name} />}
      <Live polled={polled}>
        {(stored) =>
          stored === null ? (
            <section class="card">
              <Empty>
                This key does not exist. It may have expired or been deleted.{' '}
                {mayWrite && <a href={linkTo('keys/new', { prefix: name })}>Create it</a>}
              </Empty>
            </section>
          ) : (
            <ValueCard name={name} format={format} stored={stored} />
          )
        }
      </Live>
      {data !== undefined && <History name={name} history={history} current={data} onChanged={polled.refresh} />}
      {deleting !== null && (
        <ConfirmChange
          {...{ name, history }}
          replaced={deleting}
          title="Delete this key?"
          action="Delete key"
          onConfirm={() => onDelete(deleting)}
          onClose={() => setDeleting(null)}
        >
          <p>
            <UserText text={shortenKey(name)} /> will be deleted if it still has revision {deleting.revision}.
          </p>
        </ConfirmChange>
      )}
    </Page>
  );
}

/** Shows a notice if the key is ephemeral, which only the lock on the same key reveals. */
function EphemeralCheck({ name }: { readonly name: string }): VNode | null {
  const { data } = useDocument<LockStateDocument>(withQuery('locks', { key: name }), LOCK_RELOAD_MS);
  return data?.lock && EPHEMERAL_KINDS.includes(data.lock.kind) ? <Ephemeral name={name} tone="info" /> : null;
}

function ValueCard({ name, format, stored }: KeyPageProps & { readonly stored: StoredKey }): VNode {
  const { value } = stored;
  const shown = useMemo(
    () => (Object.hasOwn(formatsOf(stored), format ?? '') ? (format as Format) : defaultFormat(stored)),
    [format, value],
  );
  const tabs = value && (
    <nav class="tabs" aria-label="Format">
      {Object.entries(formatsOf(stored)).map(([id, label]) => (
        <a key={id} href={linkTo('keys/key', { key: name, as: id })} aria-current={id === shown ? 'true' : undefined}>
          {label}
        </a>
      ))}
    </nav>
  );
  return (
    <Card title="Value" actions={tabs}>
      <KeyProperties stored={stored} />
      <Value stored={stored} format={shown} />
    </Card>
  );
}
