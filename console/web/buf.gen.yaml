version: v2
clean: true
inputs:
  - directory: ../..
    paths: [../../admin/v1]
plugins:
  - local: protoc-gen-es
    out: src/gen
    opt: target=ts
