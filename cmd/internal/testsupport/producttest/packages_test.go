package producttest

import (
	"context"
	"fmt"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// sbomDocument is the content of the layer "sbom", before its padding.
const sbomDocument = `{"spdxVersion":"SPDX-2.3","packages":[{"name":"left-pad","versionInfo":"1.3.0"}]}`

func packageExecutors(executors executorTable) { executors["search-packages"] = searchPackages }

func searchPackages(ctx context.Context, c *call) (values []string, _ error) {
	api := site.API(c.client, adminv1connect.NewPackageServiceClient)
	found, err := api.SearchPackages(ctx, &adminv1.SearchPackagesRequest{Name: "left-pad"})
	if err != nil {
		return nil, err
	}
	unlisted, err := api.SearchPackages(ctx, &adminv1.SearchPackagesRequest{Unlisted: true})
	all := map[string]bool{}
	for _, image := range append(found.GetImages(), unlisted.GetImages()...) {
		key := image.GetRepository() + "@" + image.GetDigest()
		if all[key] { // an image with an incomplete list is in both results
			continue
		}
		all[key] = true
		name := image.GetRepository() + "@" + nameOf(image.GetDigest())
		values = append(values, name)
		for _, tag := range image.GetTags() {
			values = append(values, name+" "+tag)
		}
		if len(image.GetPackages()) > 0 {
			values = append(values, name+" found")
		}
	}
	n := found.GetCoverage()
	if n.GetIndexing() || int(n.GetImages()) != len(all) || int(n.GetUnlisted()+n.GetPartial()) != len(unlisted.GetImages()) {
		values = append(values, fmt.Sprint("coverage ", n))
	}
	return values, err
}
