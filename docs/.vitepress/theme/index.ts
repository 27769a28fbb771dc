// VitePress's default theme, with diagrams.
/// <reference types="vitepress/client" />
import type { Theme } from 'vitepress'
import DefaultTheme from 'vitepress/theme'
import { MermaidDiagram } from './mermaid-diagram.js'
import './style.css'

// biome-ignore lint/style/noDefaultExport: VitePress requires one.
export default {
  extends: DefaultTheme,
  enhanceApp: ({ app }) => void app.component('MermaidDiagram', MermaidDiagram),
} satisfies Theme
