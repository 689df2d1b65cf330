import { useWindowEvent } from "@mantine/hooks";
import { notifications } from "@mantine/notifications";
import { type ReactNode, useState } from "react";
import { plural } from "../../ui/format";
import { droppedFiles, type NamedFile } from "./dropped_files";

const UNREADABLE_SHOWN = 5;

const hasFiles = (event: DragEvent) => event.dataTransfer?.types.includes("Files");

/**
 * Takes the files that are dropped anywhere in the window, and marks `children` as their destination. Without `onFiles`, dropped files are
 * refused. The browser would otherwise leave the page to show them.
 */
export function DropArea({ onFiles, children }: { onFiles?: (files: NamedFile[]) => void; children: ReactNode }) {
  // Counts the elements that the pointer is over, because each of them has its own events.
  const [depth, setDepth] = useState(0);
  useWindowEvent("dragenter", event => hasFiles(event) && setDepth(before => before + 1));
  useWindowEvent("dragleave", event => hasFiles(event) && setDepth(before => Math.max(0, before - 1)));
  useWindowEvent("dragover", event => hasFiles(event) && event.preventDefault());
  useWindowEvent("drop", async event => {
    if (!event.dataTransfer || !hasFiles(event)) return;
    event.preventDefault();
    setDepth(0);
    if (!onFiles) return void notifications.show({ message: "You may not upload here.", color: "red" });
    const { files, unreadable } = await droppedFiles(event.dataTransfer);
    onFiles(files);
    if (unreadable.length) {
      const message = `${plural(unreadable.length, "file or folder", "files and folders")} could not be read: ${unreadable.slice(0, UNREADABLE_SHOWN).join(", ")}`;
      notifications.show({ message, color: "red", autoClose: false });
    }
  });
  return (
    <section
      aria-label={onFiles ? "Objects; files can be dropped here" : "The folder"}
      className="drop-area"
      data-dropping={(onFiles && depth > 0) || undefined}
    >
      {children}
    </section>
  );
}
