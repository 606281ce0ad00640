module kvorum.dev/tests/tools/go-lookup

go 1.26.0
