# An application for Kubernetes, which goes to the greenest cluster in Germany or Slovakia.
kind: application
name: shop
cfg:
  constraints: { labels: ["location in (DE, SK)"] }
  metrics: { green: 2 }
  leave: [spec.replicas]
  manifest:
    - apiVersion: apps/v1
      kind: Deployment
      metadata: { name: shop }
      spec:
        replicas: 2
        selector: { matchLabels: { app: shop } }
        template:
          metadata: { labels: { app: shop } }
          spec:
            containers: [{ name: web, image: nginx, resources: { requests: { cpu: 1000m } } }]
            volumes: [{ name: texts, configMap: { name: shop, defaultMode: 0400 } }]
    - apiVersion: v1
      kind: Service
      metadata: { name: shop }
      spec: { selector: { app: shop }, ports: [{ port: 80 }] }
    - apiVersion: v1
      kind: ConfigMap
      metadata: { name: shop }
      data: { motto: Open all night }
