import { Group, Skeleton, Stack, Table, Text, TextInput, VisuallyHidden } from "@mantine/core";
import type { UseQueryResult } from "@tanstack/react-query";
import { type ReactNode, useState } from "react";
import { ErrorNotice } from "../../ui/error_notice";
import { fold } from "../../ui/format";
import { Search } from "../../ui/icons";
import { Section } from "../../ui/section";
import { useFirst } from "../../ui/use_first";

const ROWS_SHOWN = 200;

interface ListSectionProps<T> {
  query: UseQueryResult<T[]>;
  /** What the list has, such as `users`. */
  nouns: string;
  columns: string[];
  /** Those that narrow screens do not show. Their cells have the class `wide-only`. */
  wideColumns?: string[];
  /** The text that a search compares. */
  textOf: (item: T) => string;
  /** Turns what was typed into the text to search for. */
  readSearch?: (typed: string) => string;
  actions: ReactNode;
  empty: ReactNode;
  row: (item: T) => ReactNode;
}

/** A table with a search and a button to add to it. */
export function ListSection<T>(props: ListSectionProps<T>) {
  const { query, nouns, columns, wideColumns = [], textOf, readSearch = String, actions, empty, row } = props;
  const [search, setSearch] = useState("");
  const wanted = fold(readSearch(search.trim()));
  const found = (query.data ?? []).filter(item => fold(textOf(item)).includes(wanted));
  const { first, more } = useFirst(found, ROWS_SHOWN, nouns);
  const failed = query.error && <ErrorNotice error={query.error} what={`see the ${nouns}`} retry={query.refetch} />;
  if (!query.data) return failed || <Skeleton h={240} />;
  // The list stays, because a dialog of one of its rows may be open.
  return (
    <Stack>
      {failed}
      <Section p={0}>
        <Group p="md" justify="space-between" gap="sm">
          <TextInput
            placeholder="Search"
            aria-label={`Search the ${nouns}`}
            leftSection={<Search size={16} />}
            value={search}
            onChange={event => setSearch(event.currentTarget.value)}
            w={{ base: "100%", xs: 240 }}
          />
          <Group gap="xs">{actions}</Group>
        </Group>
        {query.data.length === 0 && empty}
        {query.data.length > 0 && (
          <Table.ScrollContainer minWidth={300}>
            <Table>
              <Table.Thead>
                <Table.Tr>
                  {columns.map(column => (
                    <Table.Th key={column} className={wideColumns.includes(column) ? "wide-only" : undefined}>
                      {column || <VisuallyHidden>Actions</VisuallyHidden>}
                    </Table.Th>
                  ))}
                </Table.Tr>
              </Table.Thead>
              <Table.Tbody>{first.map(row)}</Table.Tbody>
            </Table>
          </Table.ScrollContainer>
        )}
        {more}
        {query.data.length > 0 && found.length === 0 && (
          <Text c="dimmed" size="sm" p="md">
            Nothing was found.
          </Text>
        )}
      </Section>
    </Stack>
  );
}
