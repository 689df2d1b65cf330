import { Button, Group, Select, SimpleGrid, Skeleton, Switch, Text, TextInput } from "@mantine/core";
import { useDebouncedValue, useDisclosure } from "@mantine/hooks";
import { useState } from "react";
import {
  matches,
  NO_FILTER,
  type RequestFilter,
  type RequestSummary,
  sampleOf,
  summarize,
} from "../../admin/live_requests";
import type { LiveRequest } from "../../admin/types";
import { CountInput } from "../../ui/count_input";
import { EmptyState } from "../../ui/empty_state";
import { ErrorNotice } from "../../ui/error_notice";
import { Figure } from "../../ui/figure";
import { formatCount, formatMicros, formatMoment, plural } from "../../ui/format";
import { Pause, Play, Radio, Search, X } from "../../ui/icons";
import { Page } from "../../ui/page";
import { Section } from "../../ui/section";
import { VirtualRows } from "../../ui/virtual_rows";
import { RequestDetails } from "./request_details";
import { RequestHeader, RequestRow } from "./request_row";
import { RequestTabs } from "./request_tabs";
import { useWatch } from "./use_watch";

const ROW_HEIGHT = 56;
/** After the last change of a filter, until the nodes get it. */
const FILTER_PAUSE_MS = 400;

export function Live() {
  const [isPaused, setPaused] = useState(false);
  const [filter, setFilter] = useState(NO_FILTER);
  const [chosen, setChosen] = useState<LiveRequest>();
  const [isOpen, { open, close }] = useDisclosure();
  const [sentFilter] = useDebouncedValue(filter, FILTER_PAUSE_MS);
  const { watch, error, refetch, clear } = useWatch(isPaused, sentFilter);
  const all = watch?.requests ?? [];
  const shown = all.filter(({ request }) => matches(request, filter));
  const sample = sampleOf(shown, filter);
  const hasNodes = new Set(all.map(({ request }) => request.node)).size > 1;
  const openDetails = (request: LiveRequest) => {
    setChosen(request);
    open();
  };
  return (
    <Page
      title="Live requests"
      about="The requests of clients to all nodes. They are only recorded while this page is open and not paused."
      actions={
        watch && (
          <>
            <Button
              variant="default"
              leftSection={isPaused ? <Play size={16} /> : <Pause size={16} />}
              onClick={() => setPaused(!isPaused)}
            >
              {isPaused ? "Resume" : "Pause"}
            </Button>
            <Button variant="default" leftSection={<X size={16} />} disabled={all.length === 0} onClick={clear}>
              Clear
            </Button>
          </>
        )
      }
    >
      <RequestTabs shown="live" />
      {error && <ErrorNotice error={error} what="see the requests of clients" retry={refetch} />}
      {!watch && !error && <Skeleton h={400} />}
      {watch && (
        <>
          <Section>
            <Summary summary={summarize(watch, sample)} />
            {sample.length < shown.length && (
              <Text size="xs" c="dimmed" mt="sm">
                The figures leave out {plural(shown.length - sample.length, "request")} from a time with another filter,
                in which the other requests were not recorded.
              </Text>
            )}
          </Section>
          <Section p={0} className="section requests">
            <Filters filter={filter} onChange={setFilter} operations={all.map(({ request }) => request.operation)} />
            {shown.length === 0 && <NothingHere isFiltered={all.length > 0} isPaused={isPaused} />}
            {shown.length > 0 && (
              <div role="table" aria-label="Requests" aria-rowcount={shown.length + 1}>
                <RequestHeader />
                <VirtualRows
                  count={shown.length}
                  rowHeight={ROW_HEIGHT}
                  keyOf={index => shown[index]?.number ?? index}
                  render={index => {
                    const request = shown[index]?.request;
                    return (
                      request && <RequestRow request={request} hasNode={hasNodes} onOpen={() => openDetails(request)} />
                    );
                  }}
                />
              </div>
            )}
            <Text size="xs" c="dimmed" px="md" py="sm">
              {shown.length < all.length && `${formatCount(shown.length)} of `}
              {plural(all.length, "request")}
              {isPaused && ", paused"}.
              {watch.lost > 0 &&
                ` ${formatCount(watch.lost)} more are missing, because there are too many to show. Use the filters, which the nodes apply.`}
              {watch.gap &&
                ` No requests were recorded from ${formatMoment(new Date(watch.gap.fromUnixMs))} to ${formatMoment(new Date(watch.gap.untilUnixMs))}, because this page was paused, hidden or disconnected.`}
            </Text>
          </Section>
        </>
      )}
      <RequestDetails request={chosen} isOpen={isOpen} onClose={close} />
    </Page>
  );
}

function Summary({ summary }: { summary: RequestSummary }) {
  const { perSecond, errorShare, medianMicros, p99Micros } = summary;
  const text = (value: number | null, format: (value: number) => string) => (value === null ? "–" : format(value));
  const rounded = (value: number) => formatCount(value < 10 ? Number(value.toFixed(1)) : Math.round(value));
  return (
    <SimpleGrid cols={{ base: 2, sm: 4 }}>
      <Figure label="Requests per second" value={text(perSecond, rounded)} />
      <Figure label="Errors" value={text(errorShare, share => `${rounded(100 * share)} %`)} />
      <Figure label="Median duration" value={text(medianMicros, formatMicros)} />
      <Figure label="99 % are faster than" value={text(p99Micros, formatMicros)} />
    </SimpleGrid>
  );
}

interface FiltersProps {
  filter: RequestFilter;
  onChange: (filter: RequestFilter) => void;
  /** Of the requests that are known, with repetitions. */
  operations: string[];
}

function Filters({ filter, onChange, operations }: FiltersProps) {
  const change = (changes: Partial<RequestFilter>) => onChange({ ...filter, ...changes });
  // The chosen one stays, even if its requests are gone.
  const choices = new Set(filter.operation ? [...operations, filter.operation] : operations);
  return (
    <Group p="md" gap="sm">
      <TextInput
        placeholder="Bucket, key, user, client, status, error or request id"
        aria-label="Bucket, key, user, client, status, error or request id"
        leftSection={<Search size={16} />}
        value={filter.text}
        onChange={event => change({ text: event.currentTarget.value })}
        flex="2 1 24rem"
      />
      <Select
        placeholder="All operations"
        aria-label="Operation"
        data={[...choices].sort()}
        value={filter.operation}
        onChange={operation => change({ operation })}
        searchable
        clearable
        flex="1 1 11rem"
      />
      <CountInput
        placeholder="Slower than"
        aria-label="Slower than, in milliseconds"
        unit="ms"
        value={filter.slowerThanMs}
        onChange={slowerThanMs => change({ slowerThanMs })}
        flex="0 1 9rem"
      />
      <Switch
        label="Only errors"
        checked={filter.onlyErrors}
        onChange={event => change({ onlyErrors: event.currentTarget.checked })}
      />
    </Group>
  );
}

function NothingHere({ isFiltered, isPaused }: { isFiltered: boolean; isPaused: boolean }) {
  if (isFiltered) {
    return (
      <EmptyState icon={Search} title="No request matches">
        Change the filters to see the others.
      </EmptyState>
    );
  }
  return (
    <EmptyState icon={Radio} title="No requests yet">
      {isPaused ? "Resume to see new ones." : "They appear here as soon as clients send them."}
    </EmptyState>
  );
}
