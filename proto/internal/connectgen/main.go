// Connectgen is a protoc plugin. It runs protoc-gen-connect-go, and changes the unary methods in its output to use
// proto/internal/unary, which explains why. Exported declarations and streaming methods are unchanged.
package main

import (
	"context"
	"fmt"
	"go/format"
	"os"
	"os/exec"
	"regexp"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/pluginpb"
)

const unaryPackage = "github.com/pontoon-registry/pontoon/proto/internal/unary"

// unaryCall matches the end of a unary client method. It captures the request type, the response type and the client's field.
var unaryCall = regexp.MustCompile(`req \*(\S+)\) \(\*(\S+), error\) {
	response, err := c\.(\w+)\.CallUnary\(ctx, connect\.NewRequest\(req\)\)
	if response != nil {
		return response\.Msg, err
	}
	return nil, err`)

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	plugin := exec.CommandContext(ctx, "protoc-gen-connect-go")
	plugin.Stdin, plugin.Stderr = os.Stdin, os.Stderr
	out, err := plugin.Output()
	if err != nil {
		return fmt.Errorf("run protoc-gen-connect-go: %w", err)
	}
	var response pluginpb.CodeGeneratorResponse
	if err := proto.Unmarshal(out, &response); err != nil {
		return fmt.Errorf("decode the output of protoc-gen-connect-go: %w", err)
	}
	for _, file := range response.GetFile() {
		source, err := rewrite(file.GetContent())
		if err != nil {
			return fmt.Errorf("rewrite %s: %w", file.GetName(), err)
		}
		file.Content = &source
	}
	out, err = proto.Marshal(&response)
	if err != nil {
		return err
	}
	_, err = os.Stdout.Write(out)
	return err
}

// rewrite returns source with the unary clients and handlers replaced.
func rewrite(source string) (string, error) {
	calls := unaryCall.FindAllStringSubmatch(source, -1)
	if want := strings.Count(source, ".CallUnary("); len(calls) != want {
		return "", fmt.Errorf("recognized %d of %d unary methods: update unaryCall for this protoc-gen-connect-go", len(calls), want)
	}
	if len(calls) == 0 {
		return source, nil
	}
	for _, call := range calls {
		req, res := call[1], call[2]
		for _, name := range []string{"Client", "NewClient"} {
			source = strings.ReplaceAll(source, fmt.Sprintf("connect.%s[%s, %s]", name, req, res), fmt.Sprintf("unary.%s[*%s]", name, res))
		}
	}
	source = unaryCall.ReplaceAllString(source, "req *$1) (*$2, error) {\nreturn c.$3.Call(ctx, req)")
	source = strings.ReplaceAll(source, "connect.NewUnaryHandlerSimple(", "unary.NewHandler(")
	source = strings.Replace(source, "import (", fmt.Sprintf("import (\nunary %q", unaryPackage), 1)
	source = strings.Replace(source, "by protoc-gen-connect-go.", "by protoc-gen-connect-go and proto/internal/connectgen.", 1)
	formatted, err := format.Source([]byte(source))
	return string(formatted), err
}
