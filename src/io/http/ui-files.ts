/**
 * The files of the dashboard. A node that runs from the sources bundles them when they are first requested. The build
 * replaces this module with the bundled files (tools/build/embed.ts).
 */

export type UiFiles = readonly {
  readonly name: string;
  /** The file's Content-Type. */
  readonly type: string;
  /** A hash of the content, for the ETag. */
  readonly hash: string;
  /** The content, compressed with gzip and encoded in base64. */
  readonly gzip64: string;
}[];

const { bundleUiAsync } = await import(new URL('../../../tools/build/ui.ts', import.meta.url).href);

export const uiFiles: UiFiles = await bundleUiAsync();
