// Runs cert-manager's certificate controllers, with its CA and SelfSigned issuers, against $KUBECONFIG.
//
// cert-manager's own main package is not part of its Go module. The issuers that call external services are left out.
package main

import (
	"context"
	"log"
	"os"
	"time"

	"github.com/cert-manager/cert-manager/pkg/controller"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/approver"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/ca"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/selfsigned"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/issuing"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/keymanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/readiness"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/requestmanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/trigger"
	_ "github.com/cert-manager/cert-manager/pkg/controller/issuers"
	_ "github.com/cert-manager/cert-manager/pkg/issuer/ca"
	_ "github.com/cert-manager/cert-manager/pkg/issuer/selfsigned"
)

// lifetime ends a controller whose test was killed.
const lifetime = 15 * time.Minute

func main() {
	options := controller.ContextOptions{Kubeconfig: os.Getenv("KUBECONFIG")}
	if options.Kubeconfig == "" {
		log.Fatal("set KUBECONFIG to the test cluster's kubeconfig")
	}
	options.CertificateRequestMinimumBackoffDuration = time.Second
	options.CertificateRequestMaximumBackoffDuration = 10 * time.Second

	ctx, cancel := context.WithTimeout(context.Background(), lifetime)
	defer cancel()
	factory := must(controller.NewContextFactory(ctx, options))
	for name, create := range controller.Known() {
		loop := must(create(factory))
		go func() { log.Fatalf("controller %s stopped: %v", name, loop.Run(2, ctx)) }()
	}
	shared := must(factory.Build())
	shared.SharedInformerFactory.Start(ctx.Done())
	shared.KubeSharedInformerFactory.Start(ctx.Done())
	<-ctx.Done()
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
