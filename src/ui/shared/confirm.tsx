/** A modal dialog that asks before a destructive action, runs it, and shows its error. */
import type { ComponentChildren, VNode } from 'preact';
import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { ApiError } from './api.ts';
import { ErrorNotice } from './page.tsx';
import { toApiError } from './poll.ts';

export interface ConfirmProps {
  readonly title: string;
  /** The label of the button that confirms. */
  readonly action: string;
  /** True while the dialog cannot yet state the consequences, which disables that button. */
  readonly isLoading?: boolean;
  readonly children: ComponentChildren;
  /** Performs the action. The dialog closes if it resolves, and stays open with the error if it rejects. */
  onConfirm(): Promise<unknown>;
  onClose(): void;
}

/** The dialog is open while it is rendered. Cancel has the initial focus, and Escape closes the dialog. */
export function Confirm({ title, action, isLoading = false, children, onConfirm, onClose }: ConfirmProps): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  const [isRunning, setRunning] = useState(false);
  const [error, setError] = useState<ApiError | null>(null);
  useLayoutEffect(() => {
    const opener = document.activeElement;
    dialog.current?.showModal();
    return () => focusMainWhenRemoved(opener);
  }, []);

  const close = (): void => dialog.current?.close();
  const confirm = (): void => {
    if (isRunning || isLoading) return;
    setRunning(true);
    onConfirm()
      .then(close, (failure) => setError(toApiError(failure)))
      .finally(() => setRunning(false));
  };
  return (
    <dialog ref={dialog} aria-labelledby={titleId} onClose={onClose}>
      <h2 id={titleId}>{title}</h2>
      {children}
      <ErrorNotice error={error} />
      <div class="actions">
        <button type="button" onClick={close}>
          Cancel
        </button>
        <button type="button" class="danger" aria-disabled={isRunning || isLoading} onClick={confirm}>
          {action}
        </button>
      </div>
    </dialog>
  );
}

/**
 * Moves the focus to `main` if the element that opened a dialog no longer exists. The action often removes that element
 * only with the next update of the view, so it is observed for as long as it has the focus.
 */
function focusMainWhenRemoved(opener: Element | null): void {
  if (opener === null || opener === document.body) return;
  // The removal of the dialog causes the first call.
  const observer = new MutationObserver(() => {
    if (document.activeElement === opener) return;
    observer.disconnect();
    if (!opener.isConnected && document.activeElement === document.body)
      document.querySelector('main')?.focus({ preventScroll: true });
  });
  observer.observe(document.body, { childList: true, subtree: true });
}
