package cli

import "testing"

func TestQuotaLimitParsesSizes(t *testing.T) {
	const rejected = -1
	for text, want := range map[string]int64{
		"none": 0, "0": 0, "12": 12, "12 B": 12, "1.5 GiB": 3 << 29, "2Gi": 2 << 30, "1.5tb": 1.5e12,
		"": rejected, "-1": rejected, "1.5": rejected, "0.1B": rejected, "1,5GiB": rejected, "5G": rejected, "9999PiB": rejected,
	} {
		l := quotaLimit{isSize: true}
		if err := l.Set(text); (err != nil) != (want == rejected) || err == nil && l.n != want {
			t.Errorf("%q: got %d, %v", text, l.n, err)
		}
	}
}
