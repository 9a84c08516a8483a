package units

import "testing"

func TestParseRateDistinguishesBitsFromBytes(t *testing.T) {
	for _, c := range []struct {
		want  int64
		warns bool
		texts []string
	}{
		{12_500_000, false, []string{"100Mb/s", "100 Mb/s", "100Mbps", "100mbps", "100Mbit/s", "100 MBit/s", "100mbit", "0.1Gb/s", "100000kb/s", "100000Kb/s"}},
		{100_000_000, false, []string{"100MB/s", "100MB", "100MBps", "100 MB /s", "100000kB/s", "100000000", "100000000/s", "100000000B/s"}},
		{100_000_000, true, []string{"100mb/s", "100Mb", "100mb", "0.1gb/s"}},
		{1 << 20, false, []string{"1MiB/s", "1MiB", "1Mi", "1MiB  /s", "8Mib/s", "8Mibit/s"}},
		{0, false, []string{"0", "0Mb/s"}},
	} {
		for _, text := range c.texts {
			if got, warning, ok := ParseRate(text); !ok || got != c.want || (warning != "") != c.warns {
				t.Errorf("%q: got %d, %q, %t, want %d", text, got, warning, ok, c.want)
			}
		}
	}
	for _, text := range []string{"", "fast", "100M", "100M/s", "-1Mb/s", "100Mb/h", "1bit/s"} { // 1bit/s would round to 0, which means no limit
		if got, _, ok := ParseRate(text); ok {
			t.Errorf("%q: got %d, want an error", text, got)
		}
	}
}
