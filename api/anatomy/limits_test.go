package anatomy

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

func TestAmbiguousManifestIsNotShown(t *testing.T) {
	r := newRegistry(t)
	config, layer := r.config(arm), r.layer("checked")
	other := r.push(image(config, r.layer("other")))
	for key, m := range map[string]object{"Layers": image(config, layer), "MANIFESTS": image(config, layer), "Config": index(other), "layerſ": index(other)} {
		m.body = fmt.Sprintf("%s,%q:[%s]}", strings.TrimSuffix(m.body, "}"), key, other)
		got := r.describe(r.push(m))
		r.equal(key, []any{len(got.GetLayers()), got.GetOutline().GetSize(), got.GetOutline().GetPartial(), strings.Contains(fmt.Sprint(got.GetGaps()), key)},
			[]any{0, sum(m), true, true})
	}
}

func TestOmittedDetailsAreReported(t *testing.T) {
	r := newRegistry(t)
	var many []string
	for i := range maxItems + 1 {
		many = append(many, fmt.Sprintf(`"%d":""`, i))
	}
	labels := strings.Join(many, ",")
	got := r.describe(r.push(image(r.config(`{"config":{"Labels":{`+labels+`}}}`)).withFields(`"annotations":{%s}`, labels)))
	r.equal("long lists", got.GetGaps(), "[only 256 of 257 annotations are shown only 256 of 257 labels are shown]")
	got = r.describe(r.push(image(r.config(`{"history":[0` + strings.Repeat(",0", maxValues+1) + `]}`))))
	r.equal("many small values", got.GetGaps(), "[the configuration is not shown: it has more than 65536 values, and no more are read]")
}

func TestRepeatedPlatformReadsReferrersOnce(t *testing.T) {
	r := newRegistry(t)
	first := r.push(image(r.config(arm)))
	for i := range 50 {
		r.attach(first, "a/b", fmt.Sprintf(`"n":"%d"`, i))
	}
	cost := func(times int) float64 {
		all := r.push(index(slices.Repeat([]object{first}, times)...))
		return testing.AllocsPerRun(1, func() { r.describe(all) })
	}
	if once, often := cost(1), cost(maxItems); often > 4*once {
		t.Errorf("got %.0f allocations, and %.0f where it is named once", often, once)
	}
}

func TestListTimeout(t *testing.T) {
	r := newRegistry(t)
	synctest.Test(t, func(t *testing.T) {
		r.TB = t
		r.read(func(reader *Reader, _ meta.Browser) error {
			r.equal("at first", reader.Spent(), false)
			time.Sleep(listTimeout)
			r.equal("then", reader.Spent(), true)
			return nil
		})
	})
	r.TB = t
}

func TestLargeManifestIsNotItsOwnParent(t *testing.T) {
	r := newRegistry(t)
	long := r.push(image(r.config(arm), slices.Repeat([]object{r.layer("l")}, 1000)...))
	parents := r.push(index(long), "v1")
	r.read(func(reader *Reader, _ meta.Browser) error {
		got, err := reader.Indexes(long.digest())
		r.equal("indexes", got, []meta.Digest{parents.digest()})
		r.equal("its tag", reader.tagOf(r.repository, long.digest()), "v1")
		return err
	})
	r.equal("a platform that the index does not state", []string{formatOutline(r.outlines(parents)[0]), formatOutline(r.describe(parents).GetOutline())}, "[INDEX linux/arm/v7 INDEX linux/arm/v7]")
}
