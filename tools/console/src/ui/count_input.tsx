import { formatCount, parseCount } from "./format";
import { NumberField, type NumberFieldProps } from "./number_field";

/** S3's documents have signed integers of 32 bits. */
const COUNT_MAX = 2 ** 31 - 1;

/** A whole number. `unit` is shown at the end of the field. */
export function CountInput({ min = 1, max = COUNT_MAX, unit, ...input }: NumberFieldProps & { unit?: string }) {
  return (
    <NumberField
      {...input}
      inputMode="numeric"
      aria-description={unit}
      rightSection={unit}
      rightSectionWidth={unit && `${unit.length + 2}ch`}
      rightSectionPointerEvents="none"
      rightSectionProps={{ style: { fontSize: "var(--input-fz)" } }}
      min={min}
      max={max}
      parse={parseCount}
      format={formatCount}
      advice={`Write a whole number from ${formatCount(min)} to ${formatCount(max)}.`}
    />
  );
}
