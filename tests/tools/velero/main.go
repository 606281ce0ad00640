// Runs Velero's server. Velero's own main package also links the command line, which the tests do not need.
package main

import (
	"os"

	"github.com/spf13/cobra"
	"github.com/vmware-tanzu/velero/pkg/client"
	"github.com/vmware-tanzu/velero/pkg/cmd/server"
	"github.com/vmware-tanzu/velero/pkg/cmd/server/plugin"
)

func main() {
	command := &cobra.Command{Use: "velero"}
	factory := client.NewFactory("velero", client.VeleroConfig{})
	factory.BindFlags(command.PersistentFlags())
	// The server starts this program again, with run-plugins, for its built-in plugins.
	command.AddCommand(server.NewCommand(factory), plugin.NewCommand(factory))
	if command.Execute() != nil {
		os.Exit(1)
	}
}
