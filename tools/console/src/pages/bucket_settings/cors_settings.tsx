import { Checkbox, Group, SimpleGrid, TagsInput, Text } from "@mantine/core";
import { useBucketRights } from "../../admin/queries";
import { type CorsRule, getCors, setCors } from "../../s3/cors";
import { CountInput } from "../../ui/count_input";
import { RuleList } from "./rule_list";
import { Setting } from "./setting";

const METHODS = ["GET", "HEAD", "PUT", "POST", "DELETE"];
const NEW_CORS_RULE: CorsRule = { origins: [], methods: ["GET", "HEAD"], headers: ["*"], exposedHeaders: ["ETag"] };

/** A `*` gives way to a value that is typed after it, because the list would otherwise still allow everything. */
function narrowed(values: string[]): string[] {
  return values.filter((value, index) => value !== "*" || index === values.length - 1);
}

/** What the server does while a bucket has no rules. `origins` is `null` until the server has said it. */
function withoutRules(origins: string[] | null): string {
  if (!origins) return "There are no rules.";
  if (origins.length === 0) return "There are no rules: browsers block such requests.";
  const pages = origins.includes("*") ? "of every origin" : `at ${origins.join(", ")}`;
  return `There are no rules, so the server's default applies: web pages ${pages} may send such requests. A rule replaces this default.`;
}

export function CorsSettings({ bucket }: { bucket: string }) {
  const { defaultOrigins } = useBucketRights(bucket);
  return (
    <Setting
      bucket={bucket}
      title="Cross-origin requests (CORS)"
      about="Lets web pages from other origins use this bucket from the browser. This does not grant any permissions."
      what="the CORS rules"
      load={getCors}
      save={setCors}
      isValid={rules => rules.every(rule => rule.origins.length && rule.methods.length)}
    >
      {(rules, set) => (
        <RuleList
          rules={rules}
          onChange={set}
          newRule={NEW_CORS_RULE}
          empty={<Text size="sm">{withoutRules(defaultOrigins)}</Text>}
        >
          {(rule, setRule) => (
            <>
              <TagsInput
                label="Web pages at"
                description="Press Enter after each origin. * stands for all origins."
                placeholder="https://www.example.com"
                value={rule.origins}
                onChange={origins => setRule({ ...rule, origins: narrowed(origins) })}
              />
              <Checkbox.Group label="may send" value={rule.methods} onChange={methods => setRule({ ...rule, methods })}>
                <Group mt={6}>
                  {METHODS.map(method => (
                    <Checkbox key={method} value={method} label={method} />
                  ))}
                </Group>
              </Checkbox.Group>
              <SimpleGrid cols={{ base: 1, sm: 3 }}>
                <TagsInput
                  label="with the headers"
                  value={rule.headers}
                  onChange={headers => setRule({ ...rule, headers: narrowed(headers) })}
                />
                <TagsInput
                  label="and read the headers"
                  value={rule.exposedHeaders}
                  onChange={exposedHeaders => setRule({ ...rule, exposedHeaders })}
                />
                <CountInput
                  label="Remember this for"
                  unit="seconds"
                  min={0}
                  value={rule.maxAgeSeconds}
                  onChange={maxAgeSeconds => setRule({ ...rule, maxAgeSeconds })}
                />
              </SimpleGrid>
            </>
          )}
        </RuleList>
      )}
    </Setting>
  );
}
