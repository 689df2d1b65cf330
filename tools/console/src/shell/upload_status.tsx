import { Button, CloseButton, Group, Paper, Progress, ScrollArea, Text } from "@mantine/core";
import { useEffect, useRef } from "react";
import {
  answerIfTaken,
  cancelUpload,
  cancelUploads,
  clearUploads,
  type IfTaken,
  isPending,
  onUploadsFinished,
  retryUploads,
  type Upload,
  useUploads,
} from "../s3/uploads";
import { messageOf } from "../ui/errors";
import { baseName, formatBytes, formatCount, formatDuration, plural } from "../ui/format";
import { refresh } from "../ui/queries";

const FAILED_SHOWN = 20;
/** How long it is shown that all files are there. */
const SUCCESS_MS = 8000;

/** The progress of all uploads, in a corner of every page. */
export function UploadStatus() {
  const all = useUploads();
  const uploads = all.filter(upload => upload.state !== "cancelled" && upload.state !== "skipped");
  const isRunning = uploads.some(isPending);
  const rate = useRate(uploads, isRunning);
  useEffect(() => onUploadsFinished(() => void refresh()), []);
  useEffect(() => {
    if (!isRunning) return;
    const warn = (event: BeforeUnloadEvent) => event.preventDefault();
    addEventListener("beforeunload", warn);
    return () => removeEventListener("beforeunload", warn);
  }, [isRunning]);
  const failed = uploads.filter(upload => upload.state === "failed");
  const isSuccess = all.length > 0 && !isRunning && failed.length === 0;
  useEffect(() => {
    if (!isSuccess) return;
    const timer = setTimeout(clearUploads, SUCCESS_MS);
    return () => clearTimeout(timer);
  }, [isSuccess]);
  if (all.length === 0) return null;

  const close = () => {
    if (!failed.length || confirm("This also removes the parts that were already uploaded. Close?"))
      void clearUploads();
  };
  const cancel = () => {
    if (confirm("Cancel all uploads, and remove the uploaded parts of unfinished files?")) void cancelUploads();
  };
  const total = uploads.reduce((sum, upload) => sum + upload.file.size, 0);
  const sent = uploads.reduce((sum, upload) => sum + upload.sentBytes, 0);
  const done = uploads.filter(upload => upload.state === "done").length;
  const skipped = all.filter(upload => upload.state === "skipped").length;
  const waiting = uploads.find(upload => upload.state === "running" && upload.error);
  const title = isRunning
    ? `Uploading ${plural(uploads.filter(isPending).length, "file")}`
    : endTitle(done, skipped, failed.length);
  return (
    <Paper component="section" aria-label="Uploads" withBorder shadow="md" p="md" className="upload-status">
      <Group justify="space-between" wrap="nowrap">
        <Text fw={600} size="sm" role="status" aria-live={isRunning ? "off" : "polite"}>
          {title}
        </Text>
        {!isRunning && <CloseButton size="sm" onClick={close} aria-label="Close" />}
      </Group>
      {isRunning && (
        <>
          <Progress value={total ? (100 * sent) / total : 0} my={8} aria-label="Progress of the uploads" />
          <Group justify="space-between">
            <Text size="xs" c="dimmed">
              {formatBytes(sent)} of {formatBytes(total)}
              {rate > 0 && `, ${formatBytes(rate)}/s, ${formatDuration((total - sent) / rate)} left`}
            </Text>
            <Button size="compact-xs" variant="subtle" color="gray" onClick={cancel}>
              Cancel all
            </Button>
          </Group>
          {uploads
            .filter(upload => upload.state === "running")
            .map(upload => (
              <RunningUpload key={upload.id} upload={upload} />
            ))}
          <TakenNames uploads={uploads} />
          {waiting && (
            <Text size="xs" mt={4}>
              {messageOf(waiting.error)} It is tried again.
            </Text>
          )}
        </>
      )}
      {failed.length > 0 && (
        <>
          <ScrollArea.Autosize mah={160} mt="xs">
            {failed.slice(0, FAILED_SHOWN).map(upload => (
              <Text key={upload.id} size="xs" c="red">
                {baseName(upload.key)}: {messageOf(upload.error)}
              </Text>
            ))}
          </ScrollArea.Autosize>
          <Button size="compact-sm" variant="light" mt="xs" onClick={retryUploads}>
            Try again
          </Button>
        </>
      )}
    </Paper>
  );
}

function RunningUpload({ upload }: { upload: Upload }) {
  const name = baseName(upload.key);
  const share = upload.file.size ? upload.sentBytes / upload.file.size : 0;
  return (
    <Group gap="xs" wrap="nowrap" mt={4}>
      <Text size="xs" flex={1} className="ellipsis" title={upload.key}>
        {name}
      </Text>
      <Text size="xs" c="dimmed" className="numeric">
        {Math.floor(100 * share)} %
      </Text>
      <CloseButton size="xs" aria-label={`Cancel ${name}`} onClick={() => cancelUpload(upload)} />
    </Group>
  );
}

const ANSWERS: [IfTaken, string][] = [
  ["replace", "Replace"],
  ["skip", "Skip"],
  ["keepBoth", "Keep both"],
];

/** Asks what to do with the files of one batch whose names are taken. The other files are sent meanwhile. */
function TakenNames({ uploads }: { uploads: readonly Upload[] }) {
  const first = uploads.find(upload => upload.state === "asking");
  if (!first) return null;
  const others = uploads.filter(({ state, batch }) => state === "asking" && batch === first.batch).length - 1;
  return (
    <div role="alert">
      <Text size="sm" fw={500} mt="sm" style={{ overflowWrap: "anywhere" }}>
        “{first.key}” {others > 0 ? `and ${plural(others, "other name")} exist` : "exists"} already in {first.bucket}
        {first.batch.isSuspended && ", perhaps as an old version"}.
      </Text>
      <Text size="xs">A replaced object cannot be restored. Your answer holds for all files of this upload.</Text>
      <Group gap="xs" mt="xs">
        {ANSWERS.map(([ifTaken, label]) => (
          <Button key={ifTaken} size="compact-sm" variant="default" onClick={() => answerIfTaken(first.batch, ifTaken)}>
            {label}
          </Button>
        ))}
      </Group>
    </div>
  );
}

function endTitle(done: number, skipped: number, failed: number): string {
  if (failed) return `${plural(failed, "file")} could not be uploaded`;
  if (skipped) return `${plural(done, "file")} uploaded, ${formatCount(skipped)} skipped`;
  return done ? `${plural(done, "file")} uploaded` : "The upload was cancelled";
}

/** Bytes per second over the last seconds. */
function useRate(uploads: readonly Upload[], isRunning: boolean): number {
  const samples = useRef<[ms: number, bytes: number][]>([]);
  if (!isRunning) {
    samples.current = [];
    return 0;
  }
  const now = performance.now();
  samples.current.push([now, uploads.reduce((sum, upload) => sum + upload.sentBytes, 0)]);
  samples.current = samples.current.filter(([ms]) => now - ms < 5000);
  const [first] = samples.current;
  const last = samples.current.at(-1);
  if (!first || !last || last[0] - first[0] < 1000) return 0;
  return Math.max(0, ((last[1] - first[1]) * 1000) / (last[0] - first[0]));
}
