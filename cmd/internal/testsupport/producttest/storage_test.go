package producttest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"testing/synctest"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func storageExecutors(executors executorTable) {
	executors["gc"] = collect
	executors["repair-layer"] = repairLayer
	executors["upload"] = func(ctx context.Context, c *call) ([]string, error) {
		if c.Image != "" {
			return nil, c.upload(ctx, artifactOf(c.Image).blobs[0])
		}
		return nil, c.upload(ctx, layerOf(c.Name))
	}
	executors["get-layer"] = func(ctx context.Context, c *call) ([]string, error) {
		return nil, c.download(ctx, c.Repo, layerOf(c.Name))
	}
	executors["mount"] = func(ctx context.Context, c *call) ([]string, error) {
		res, err := c.request(ctx, http.MethodPost, "/blobs/uploads/?from="+c.From+"&mount="+blobDigest(layerOf(c.Name)), nil, nil)
		if res.Status == http.StatusAccepted {
			err = connect.NewError(connect.CodeNotFound, errors.New("the registry asks for an upload"))
		}
		return nil, err
	}
	executors["restart"] = func(ctx context.Context, c *call) ([]string, error) { return nil, c.site.Restart(ctx) }
	executors["sleep"] = func(context.Context, *call) ([]string, error) { return nil, nil } // the driver follows the model's clock
}

func (c *call) upload(ctx context.Context, blob []byte) error {
	res, err := c.request(ctx, http.MethodPost, "/blobs/uploads/", nil, nil)
	if err != nil {
		return err
	}
	location, err := url.Parse(res.Header.Get("Location"))
	if err != nil {
		return err
	}
	query := location.Query()
	query.Set("digest", blobDigest(blob))
	_, err = checkStatus(c.client.Request(ctx, http.MethodPut, location.Path+"?"+query.Encode(), nil, blob))
	return err
}

func (c *call) download(ctx context.Context, repo string, blob []byte) error {
	res, err := checkStatus(c.client.Request(ctx, http.MethodGet, "/v2/"+repo+"/blobs/"+blobDigest(blob), nil, nil))
	if err == nil && !bytes.Equal(res.Body, blob) {
		return fmt.Errorf("blob %s has other content", blobDigest(blob))
	}
	return err
}

func collect(ctx context.Context, c *call) (values []string, _ error) {
	api := site.API(c.client, adminv1connect.NewCollectionServiceClient)
	if _, err := receive(api.RunCycle(ctx, &adminv1.RunCycleRequest{Wait: true})); err != nil {
		return nil, err
	}
	messages, err := receive(api.VerifyStore(ctx, &adminv1.VerifyStoreRequest{}))
	if err != nil {
		return nil, err
	}
	for _, m := range messages {
		if d := m.GetDifference(); d != nil && d.GetKind() != "orphan" {
			values = append(values, d.String())
		}
	}
	files, err := layerFiles(c.site.StoreDir)
	return slices.AppendSeq(values, maps.Keys(files)), err
}

// repairLayer loses a layer only after it has seen that the user can read and push it. It puts the lost files back at the end, because
// backups refer to them.
func repairLayer(ctx context.Context, c *call) (_ []string, err error) {
	layer := layerOf(c.Name)
	if err := c.download(ctx, c.From, layer); err != nil {
		return nil, err
	}
	if err := c.upload(ctx, layer); err != nil {
		return nil, err
	}
	files, err := layerFiles(c.site.StoreDir)
	if err != nil {
		return nil, err
	}
	lost := files[c.Name]
	defer func() {
		for _, path := range lost {
			err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, layer, 0o600))
		}
	}()
	for _, path := range lost {
		if err := os.Remove(path); err != nil {
			return nil, err
		}
	}
	whileLost := outcomeOf(c.download(ctx, c.From, layer))
	if err := c.upload(ctx, layer); err != nil {
		return []string{fmt.Sprint("push of the lost layer: ", err)}, nil
	}
	values := []string{string(whileLost)}
	if outcome := outcomeOf(c.download(ctx, c.From, layer)); outcome != model.OK {
		values = append(values, model.Unrepaired(outcome)) // not an error, because the push has taken effect
	}
	return values, nil
}

// layerFiles waits until the servers are idle, and returns the paths of the stored copies of each layer.
func layerFiles(dir string) (map[string][]string, error) {
	synctest.Wait()
	files := map[string][]string{}
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		stored, err := os.ReadFile(path)
		if err != nil || len(stored) != model.LayerSize {
			return err
		}
		name := string(bytes.TrimSpace(stored[:layerNameWidth]))
		if stored[0] == '{' {
			name = "sbom"
		}
		if bytes.Equal(stored, layerOf(name)) {
			files[name] = append(files[name], path)
		}
		return nil
	})
	return files, err
}
