/**
 * Simulates a browser in a child process, which needs `--experimental-eventsource`. It runs the script of the example
 * service's page in each tab, and reports to the parent which banner text each tab displays.
 */
import { runInNewContext } from 'node:vm';
import { answerQuestions } from '../../child.ts';

/** A request to open a tab with this name and HTML, or null to only read the banners of the open tabs. */
export type BrowserQuestion = { readonly tab: string; readonly html: string } | null;

const banners = new Map<string, { textContent: string }>();

answerQuestions<BrowserQuestion>(async (question) => {
  if (question !== null) {
    const banner = { textContent: '' };
    banners.set(question.tab, banner);
    const [, script = ''] = /<script>(.*)<\/script>/s.exec(question.html) ?? [];
    runInNewContext(script, { EventSource, document: { getElementById: () => banner } });
  }
  return Object.fromEntries([...banners].map(([tab, { textContent }]) => [tab, textContent]));
});
