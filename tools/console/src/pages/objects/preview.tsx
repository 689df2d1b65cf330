import { Button, Code, Skeleton, Table, Text } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { lazy, Suspense, useEffect, useMemo, useState } from "react";
import { presignRequest } from "../../aws/request";
import { type ObjectName, pathOf } from "../../s3/names";
import { explainingEncoding, type ObjectHead, readDecoded, readObject } from "../../s3/objects";
import { currentSession } from "../../session/session";
import { EmptyState } from "../../ui/empty_state";
import { ErrorNotice } from "../../ui/error_notice";
import { baseName, formatBytes } from "../../ui/format";
import { EyeOff } from "../../ui/icons";
import { parseCsv } from "./csv";
import { decodeText } from "./text";

const ParquetPreview = lazy(() => import("./parquet_preview"));

type Kind = "image" | "video" | "audio" | "pdf" | "csv" | "parquet" | "text";

const TEXT_BYTES_MAX = 256 * 1024;
const PDF_BYTES_MAX = 64 * 2 ** 20;
const CSV_ROWS_MAX = 200;
/** As long as somebody may watch. */
const MEDIA_LINK_SECONDS = 6 * 3600;

const TYPES: [pattern: RegExp, kind: Kind][] = [
  [/^image\/(?!tiff|heic)/, "image"],
  [/^video\//, "video"],
  [/^audio\//, "audio"],
  [/^application\/pdf/, "pdf"],
  [/^text\/(csv|tab-separated-values)/, "csv"],
  [/^application\/(vnd\.apache\.|x-)?parquet/, "parquet"],
  [/^text\/|[/+](json|xml|yaml|x-yaml|toml|javascript|x-sh|sql|x-ndjson)\b/, "text"],
];
const EXTENSIONS: [pattern: RegExp, kind: Kind][] = [
  [/\.(avif|gif|ico|jpe?g|png|svg|webp)$/i, "image"],
  [/\.(m4v|mov|mp4|webm)$/i, "video"],
  [/\.(flac|m4a|mp3|ogg|opus|wav)$/i, "audio"],
  [/\.pdf$/i, "pdf"],
  [/\.(csv|tsv)$/i, "csv"],
  [/\.(parquet|pq)$/i, "parquet"],
  [
    /\.(c|cfg|conf|cpp|css|env|go|h|html?|ini|java|js|json|jsonl|log|md|py|rs|sh|sql|toml|tsx?|txt|xml|ya?ml)$/i,
    "text",
  ],
];

function kindOf(key: string, contentType: string): Kind | undefined {
  const byType = TYPES.find(([pattern]) => pattern.test(contentType))?.[1];
  const byName = EXTENSIONS.find(([pattern]) => pattern.test(key))?.[1];
  // Many programs upload everything as plain text or as binary data.
  return byType === undefined || byType === "text" ? (byName ?? byType) : byType;
}

interface PreviewProps {
  name: ObjectName;
  head: ObjectHead;
}

export function Preview({ name, head }: PreviewProps) {
  const [isForced, setForced] = useState(false);
  const kind = kindOf(name.key, head.contentType) ?? (isForced ? "text" : undefined);
  if (kind === "csv" || kind === "text") return <TextPreview name={name} head={head} isTable={kind === "csv"} />;
  if (kind === "pdf" && head.size <= PDF_BYTES_MAX) return <PdfPreview name={name} head={head} />;
  if (kind === "parquet") {
    return (
      <Suspense fallback={<Skeleton h={240} />}>
        <ParquetPreview name={name} head={head} />
      </Suspense>
    );
  }
  if (kind && kind !== "pdf") return <MediaPreview name={name} kind={kind} />;
  return (
    <EmptyState icon={EyeOff} title="There is no preview for this type">
      <Text size="sm" mb="sm">
        {head.contentType}
      </Text>
      <Button size="compact-sm" variant="light" onClick={() => setForced(true)}>
        Show it as text
      </Button>
    </EmptyState>
  );
}

/** The browser reads the parts that it needs, so a long video starts at once. */
function MediaPreview({ name, kind }: { name: ObjectName; kind: "image" | "video" | "audio" }) {
  const [hasFailed, setFailed] = useState(false);
  const { bucket, key, versionId } = name;
  // Another address would start a video from its beginning.
  const url = useMemo(
    () => presignRequest(currentSession(), { path: pathOf({ bucket, key }), query: { versionId } }, MEDIA_LINK_SECONDS),
    [bucket, key, versionId],
  );
  if (hasFailed)
    return (
      <ErrorNotice error={new Error("The browser cannot show this file. Download it instead.")} what="show a preview" />
    );
  const shown = { src: url, onError: () => setFailed(true), className: "media-preview" };
  if (kind === "image") return <img {...shown} alt={baseName(name.key)} />;
  return kind === "video" ? <video {...shown} controls /> : <audio {...shown} controls />;
}

function PdfPreview({ name, head }: PreviewProps) {
  const pdf = useQuery({
    queryKey: ["pdf", name, head.etag],
    queryFn: () => explainingEncoding(name, head, () => readObject(name)),
    gcTime: 0,
    staleTime: Infinity,
    meta: { isFixed: true },
  });
  const [url, setUrl] = useState<string>();
  useEffect(() => {
    if (!pdf.data) return;
    const made = URL.createObjectURL(new Blob([pdf.data], { type: "application/pdf" }));
    setUrl(made);
    return () => URL.revokeObjectURL(made);
  }, [pdf.data]);
  if (pdf.error) return <ErrorNotice error={pdf.error} what="show a preview" />;
  return url ? <iframe src={url} title={baseName(name.key)} className="pdf-preview" /> : <Skeleton h={480} />;
}

function TextPreview({ name, head, isTable }: PreviewProps & { isTable: boolean }) {
  const isEncoded = "content-encoding" in head.contentHeaders;
  const text = useQuery({
    queryKey: ["text", name, head.etag],
    queryFn: async () => {
      const first = await explainingEncoding(name, head, () =>
        (isEncoded ? readDecoded : readObject)(name, TEXT_BYTES_MAX),
      );
      return { content: decodeText(await first.arrayBuffer()), isFull: first.size === TEXT_BYTES_MAX };
    },
    staleTime: Infinity,
    gcTime: 0,
    meta: { isFixed: true },
  });
  if (text.error) return <ErrorNotice error={text.error} what="show a preview" />;
  if (text.data === undefined) return <Skeleton h={240} />;
  return (
    <>
      {(isEncoded ? text.data.isFull : head.size > TEXT_BYTES_MAX) && (
        <Text size="xs" c="dimmed" mb="xs">
          The first {formatBytes(TEXT_BYTES_MAX)} of {isEncoded ? "the decoded text" : formatBytes(head.size)}
        </Text>
      )}
      {isTable ? (
        <CsvTable text={text.data.content} />
      ) : (
        <Code block className="text-preview">
          {text.data.content}
        </Code>
      )}
    </>
  );
}

function CsvTable({ text }: { text: string }) {
  // One more row tells whether the table is complete.
  const [header = [], ...read] = parseCsv(text, CSV_ROWS_MAX + 2);
  const rows = read.slice(0, CSV_ROWS_MAX);
  return (
    <>
      {read.length > rows.length && (
        <Text size="xs" c="dimmed" mb="xs">
          Only the first {CSV_ROWS_MAX} rows are shown. Download the file to see all of them.
        </Text>
      )}
      <Table.ScrollContainer minWidth={300} maxHeight="65dvh">
        <Table stickyHeader withTableBorder verticalSpacing={6} fz="sm">
          <Table.Thead>
            <Table.Tr>
              {header.map((field, column) => (
                // biome-ignore lint/suspicious/noArrayIndexKey: columns may have the same name
                <Table.Th key={column}>{field}</Table.Th>
              ))}
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {rows.map((row, index) => (
              // biome-ignore lint/suspicious/noArrayIndexKey: rows have no names
              <Table.Tr key={index}>
                {row.map((field, column) => (
                  // biome-ignore lint/suspicious/noArrayIndexKey: fields have no names
                  <Table.Td key={column}>{field}</Table.Td>
                ))}
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      </Table.ScrollContainer>
    </>
  );
}
