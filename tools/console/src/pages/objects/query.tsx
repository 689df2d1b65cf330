import { Button, Group, Progress, Select, SimpleGrid, Stack, Table, Text, Textarea } from "@mantine/core";
import { memo, useState } from "react";
import type { ObjectName } from "../../s3/names";
import { guessInput, type SelectInput } from "../../s3/select";
import { ErrorNotice } from "../../ui/error_notice";
import { formatBytes, plural } from "../../ui/format";
import { Play } from "../../ui/icons";
import { COLUMNS_MAX, type QueryResult } from "./query_result";
import { type SelectRun, useSelect } from "./use_select";

const FIRST_SQL = "SELECT * FROM S3Object s LIMIT 100";
const CHOICES: { [Field in keyof SelectInput]: Record<SelectInput[Field], string> } = {
  format: { CSV: "CSV", LINES: "JSON lines", DOCUMENT: "JSON document", Parquet: "Parquet" },
  compression: { NONE: "None", GZIP: "gzip", BZIP2: "bzip2", ZSTD: "Zstandard" },
  header: { USE: "Column names", IGNORE: "Skip it", NONE: "Data" },
  delimiter: { ",": "Comma", ";": "Semicolon", "\t": "Tab", "|": "Vertical bar", " ": "Space" },
};

/** S3 Select. Loaded only when its tab is opened. */
export default function Query({ name, size }: { name: ObjectName; size: number }) {
  const [input, setInput] = useState(() => guessInput(name.key));
  const [sql, setSql] = useState(FIRST_SQL);
  const { run, start, cancel } = useSelect(name);
  const isRunning = run?.state === "running";
  const isEmpty = sql.trim() === "";
  const choice = (field: keyof SelectInput) => ({
    data: Object.entries(CHOICES[field]).map(([value, label]) => ({ value, label })),
    value: input[field],
    onChange: (value: string | null) => setInput({ ...input, [field]: value }),
    allowDeselect: false,
  });
  return (
    <Stack gap="sm">
      <SimpleGrid cols={{ base: 2, sm: 4 }} spacing="sm">
        <Select label="Format" {...choice("format")} />
        {input.format !== "Parquet" && <Select label="Compression" {...choice("compression")} />}
        {input.format === "CSV" && <Select label="First line" {...choice("header")} />}
        {input.format === "CSV" && <Select label="Delimiter" {...choice("delimiter")} />}
      </SimpleGrid>
      <Textarea
        label="SQL"
        description="The object is the table S3Object. Ctrl+Enter runs the query."
        classNames={{ input: "code-input" }}
        autosize
        minRows={3}
        maxRows={12}
        spellCheck={false}
        autoCapitalize="off"
        value={sql}
        onChange={event => setSql(event.currentTarget.value)}
        onKeyDown={event => {
          if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey) || isEmpty) return;
          event.preventDefault();
          start(sql, input);
        }}
      />
      <Group gap="sm" wrap="nowrap">
        {/* One button for both, so that it keeps the focus. */}
        <Button
          flex="none"
          variant={isRunning ? "default" : "filled"}
          leftSection={!isRunning && <Play size={16} />}
          disabled={isEmpty && !isRunning}
          onClick={() => (isRunning ? cancel() : start(sql, input))}
        >
          {isRunning ? "Cancel" : "Run"}
        </Button>
        <Text size="sm" c="dimmed" role="status">
          {run && summaryOf(run, size)}
        </Text>
      </Group>
      {isRunning && <Progress value={(100 * (run.scannedBytes ?? 0)) / (size || 1)} aria-label="Scanned" />}
      {run?.state === "failed" && <ErrorNotice error={run.error} what="run the query" />}
      {run && !isRunning && run.result.columns.length > 0 && <ResultTable result={run.result} />}
    </Stack>
  );
}

function summaryOf({ state, result, scannedBytes }: SelectRun, size: number): string {
  const rows = plural(result.rows.length, "row");
  const outcome = {
    running: `Running: ${rows} so far.`,
    complete: `${rows}.`,
    full: `The first ${rows}. There are more, so the query was stopped.`,
    cancelled: `Cancelled after ${rows}.`,
    failed: `Failed after ${rows}.`,
  }[state];
  if (state === "failed" && result.rows.length === 0) return "";
  const columns = result.hasMoreColumns ? ` Only the first ${COLUMNS_MAX} columns are shown.` : "";
  const scanned = scannedBytes === undefined ? "" : ` Scanned ${formatBytes(scannedBytes)} of ${formatBytes(size)}.`;
  return outcome + columns + scanned;
}

/** It is not drawn again while somebody types the next query. Its cells are plain elements, because there may be 50,000. */
const ResultTable = memo(({ result: { columns, rows } }: { result: QueryResult }) => (
  // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard scrolls it
  <section className="query-result" aria-label="Result" tabIndex={0}>
    <Table stickyHeader verticalSpacing={6} fz="sm">
      <Table.Thead>
        <Table.Tr>
          {columns.map((name, column) => (
            // biome-ignore lint/suspicious/noArrayIndexKey: columns may have the same name
            <Table.Th key={column} className="table-value">
              {name}
            </Table.Th>
          ))}
        </Table.Tr>
      </Table.Thead>
      <Table.Tbody>
        {rows.map((row, index) => (
          // biome-ignore lint/suspicious/noArrayIndexKey: rows have no names
          <Table.Tr key={index}>
            {columns.map((_, column) => (
              // biome-ignore lint/suspicious/noArrayIndexKey: columns may have the same name
              <td key={column} className="table-value" title={row[column] ?? undefined}>
                {row[column] === null ? <i>null</i> : row[column]}
              </td>
            ))}
          </Table.Tr>
        ))}
      </Table.Tbody>
    </Table>
  </section>
));
