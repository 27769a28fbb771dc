// Draws a diagram in the browser, because Mermaid needs one to measure text.
import { useData } from 'vitepress'
import { defineComponent, h, onMounted, ref, watch } from 'vue'

let diagrams = 0

export const MermaidDiagram = defineComponent({
  props: { source: { type: String, required: true } },
  setup(props) {
    const { isDark } = useData()
    const svg = ref<string>()
    const draw = async (): Promise<void> => {
      const { default: mermaid } = await import('mermaid')
      const theme = isDark.value ? 'dark' : 'neutral'
      mermaid.initialize({ startOnLoad: false, suppressErrorRendering: true, theme })
      const drawn = await mermaid.render(`diagram-${diagrams++}`, decodeURIComponent(props.source))
      svg.value = drawn.svg
    }
    onMounted(() => watch([isDark, () => props.source], draw, { immediate: true }))
    // The source stands in until the diagram is drawn, and stays if that fails.
    return () =>
      svg.value === undefined
        ? h('pre', { class: 'diagram' }, decodeURIComponent(props.source))
        : h('div', { class: 'diagram', innerHTML: svg.value })
  },
})
