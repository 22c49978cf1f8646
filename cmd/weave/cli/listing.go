package cli

import (
	"reflect"
	"slices"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/util/fileutil"
)

// listing gives a command that lists something the option --json. Its action prints with printList, unless it streams.
func listing(v *cli.Command) *cli.Command {
	v.Flags = append(v.Flags, &cli.BoolFlag{Name: "json", Usage: "print JSON"})
	return v
}

// networkListing is like listing for containers, names and services. It also adds --network.
func networkListing(v *cli.Command) *cli.Command {
	v.Flags = append(v.Flags, &cli.StringFlag{Name: "network", Usage: "list only what is in the network with this `name`"})
	return listing(v)
}

// printList prints data as JSON if the command has --json, and otherwise text, which the caller has laid out for inv.form. It replaces the
// nil slices in data by empty ones, so that no list is null.
func printList[T any](inv *invocation, c *cli.Context, data T, text string) error {
	if c.Bool("json") {
		fillLists(reflect.ValueOf(&data))
		text = fileutil.IndentedJSON(data)
	}
	return inv.Print(text, nil)
}

// fillLists replaces the nil slices that v reaches through pointers, slices and exported fields.
func fillLists(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		fillLists(v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			fillLists(v.Field(i))
		}
	case reflect.Slice:
		if v.IsNil() && v.CanSet() {
			v.Set(reflect.MakeSlice(v.Type(), 0, 0))
		}
		for i := range v.Len() {
			if item := v.Index(i); item.CanSet() {
				fillLists(item)
			}
		}
	}
}

// form returns the form of text that suits standard output.
func (inv *invocation) form() api.Form {
	if inv.OnTerminal() {
		return api.FormTable
	}
	return api.FormText
}

// quietClient returns a client that drops the daemon's warnings.
func (inv *invocation) quietClient() *client.Client {
	quiet := inv.Client()
	quiet.Warn = nil
	return quiet
}

// checkNetwork returns an error unless name is "" or that of a network in the report.
func checkNetwork(report api.Report, name string) error {
	var names []string
	for _, n := range report.Networks {
		names = append(names, n.Name)
	}
	if name == "" || name == api.DefaultNetwork || slices.Contains(names, name) {
		return nil
	}
	return api.NoNetwork(name, names)
}
