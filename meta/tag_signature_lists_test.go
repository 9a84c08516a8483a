package meta

import (
	"strings"
	"testing"
)

//test:norace
func TestSignaturesAreMergedWithoutDecodingUnknownFields(t *testing.T) {
	part := []byte(`{"layers":[{"digest":"a","annotations":{"b":"1","c":"2"}}]}`)
	whole := []byte(`{"layers":[{"annotations":{"c":"2","b":"1"}, "digest":"a"},{"digest":"b","x":[` + strings.Repeat(`{"":{}},`, 5000) + "0]}]}")
	allocations := testing.AllocsPerRun(1, func() {
		u, err := MergeSignatures(part, whole)
		if err != nil || u.InTarget || !u.InSource || !strings.Contains(string(u.Config), `"diff_ids":["a","b"]`) {
			t.Errorf("expected a strict superset with a diff ID for each layer, got %s, %v", u.Config, err)
		}
	})
	if allocations > 1000 {
		t.Errorf("got %v allocations", allocations)
	}
	for _, other := range []string{`{"manifests":[]}`, `{"layers":[],"Layers":[]}`, `null`} {
		if _, err := MergeSignatures(part, []byte(other)); err == nil {
			t.Errorf("merged %s", other)
		}
	}
}

func TestASecondMergeOfSignaturesAddsNothing(t *testing.T) {
	for _, field := range []string{`"urls": [ "a" ]`, `"urls":["a&b"]`, `"data": "` + strings.Repeat("a", MaxInlineBody) + `"`} {
		source := []byte(`{"layers":[{"digest":"b",` + field + `}]}`)
		first, err := MergeSignatures([]byte(`{"layers":[{"digest":"a"}]}`), source)
		if err != nil {
			t.Fatal(err)
		}
		if second, err := MergeSignatures(first.Manifest, source); err != nil || !second.InTarget {
			t.Errorf("the entry with %.20s was added again: %v", field, err)
		}
	}
}

func TestAPinnedImageOnlyGainsSignatures(t *testing.T) {
	c := newAdmissionFixture(t, "")
	image := c.image("app")
	sign := func(keys ...string) error {
		var layers []string
		for _, key := range keys {
			layers = append(layers, descriptorJSON("application/vnd.dev.cosign.simplesigning.v1+json", digestOf(key)))
		}
		list := c.manifest(MediaTypeImage, `"config":%s,"layers":[%s]`, descriptorJSON(imageConfigs[0], image), strings.Join(layers, ","))
		return c.put(app, list, tagsOfSubject(image)[1])
	}
	c.must(sign("ci"))
	c.must(sign("release"))
	c.must(c.text(`set_pin {repository: %q digest: %s name: "prod" ttl: %d}`, app, quoted(image.Bytes()), hour))
	c.expect(sign("ci"), "denied", "is pinned")
	c.must(sign("release"))
	c.must(sign("release", "ci"))
}
